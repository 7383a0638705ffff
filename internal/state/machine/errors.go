package machine

import (
	"errors"
	"fmt"

	"holdfast/internal/storage/store"
)

// Refusals of lease commands and of puts with a lease.
var (
	// ErrLeaseNotFound: a put or a revocation names a lease that does not exist.
	ErrLeaseNotFound = errors.New("requested lease not found")
	// ErrLeaseExists: the client asked for the id of an existing lease.
	ErrLeaseExists = errors.New("lease already exists")
	// ErrLeaseTTLTooLarge: the TTL is above command.MaxLeaseTTL.
	ErrLeaseTTLTooLarge = errors.New("too large lease TTL")
)

// Errors of commands while the cluster follows a source, and of commands about the migration; see Following.
var (
	// ErrFollowing: a client's command would change keys, leases or users, which only the source may change.
	ErrFollowing = errors.New("this cluster follows another store, which alone accepts changes")
	// ErrFenced: a client's command would change keys, leases or users, and a fence is raised.
	ErrFenced = errors.New("a fence stops all changes of this cluster, because another one takes over from it")
	// ErrEpoch: a command belongs to a migration that has ended, or is not allowed in the current state.
	ErrEpoch = errors.New("the cluster does not follow another store, or not in the same epoch")
	// ErrGap: a replayed revision is not the next revision of the store.
	ErrGap = errors.New("revisions between that of the store and the repeated one are missing")
	// ErrDiffers: a replayed revision does not match the store. The command changed no key, and the
	// state is now Broken.
	ErrDiffers = errors.New("the store is not equal to the one that it follows")
	// ErrAttempt: this cut-over attempt is not open, or another one is.
	ErrAttempt = errors.New("this attempt to take over is not open, or another one is")
	// ErrNotFinal: the store is not at the revision that the command names.
	ErrNotFinal = errors.New("the store is not at the revision at which this may happen")
	// ErrTooManyFences: maxFences fences are raised already.
	ErrTooManyFences = errors.New("too many fences stand; lower those of other attempts first")
)

// ErrAuthChanged refuses a command because users or roles have changed since it was authorised, and it might no longer
// be allowed. Clients never see this error: the proposer authorises the command again and proposes it again.
var ErrAuthChanged = errors.New("users or roles have changed since the command was allowed")

// Failures that stop the member, other than failures of the disk.
var (
	// ErrUnknownEntry: this version does not fully understand a committed entry or command (I5).
	ErrUnknownEntry = errors.New("the log holds an entry that this version of Holdfast does not understand; start the member with the version that the rest of the cluster runs")
	// ErrNewerMachine: the store was written by a machine version that this program does not support.
	ErrNewerMachine = fmt.Errorf("%w; start the member with that version or a later one", store.ErrNewer)
	// ErrCursor: the cursor of an unfinished command is damaged or does not match the log.
	ErrCursor = errors.New("the record of a command that was interrupted does not fit")
)
