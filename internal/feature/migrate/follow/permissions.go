package follow

import (
	"context"
	"errors"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"holdfast/internal/feature/migrate/source"
	"holdfast/internal/holdfastpb"
	"holdfast/internal/lib/ident"
	"holdfast/internal/state/auth"
	"holdfast/internal/state/command"
	"holdfast/internal/state/machine"
)

// A Front passes client requests on to the source, the cluster that this one follows, under one configured user. This
// file gives each client the answer that the source would give to the client's own user.
//
//   - With authentication, a request is decided here, after the source has confirmed that the copy of the
//     users is current.
//   - Without it, requests go to the source without credentials. So the source refuses them as soon as it has
//     enabled authentication, and no request pays for a question about users.

// AwaitUsers returns when this member's copy of the source's users is current for the user name, so that a request can
// be authorized here. It does nothing if the cluster does not follow.
func (f *Front) AwaitUsers(ctx context.Context, name string) error {
	if !f.Fronts() {
		return nil
	}
	if err := f.awaitSourceOpen(ctx); err != nil {
		return err
	}
	r, err := f.f.link.Get(ctx, f.Node.Following().Source)
	if err != nil {
		err = errSourceUnavailable
	} else {
		if !omitsAuthRevision(r.Version) {
			name = "" // one question serves all users
		}
		err = f.users.Do(ctx, name, func(ctx context.Context) error { return f.awaitUsers(ctx, name) })
	}
	if !f.Fronts() {
		return nil
	}
	return err
}

// awaitUsers checks that this member's copy of the users is current, and has the leader copy them if not. An
// etcd 3.4 has no auth revision, so there the permissions of the named user are compared.
func (f *Front) awaitUsers(ctx context.Context, name string) error {
	var version usersVersion
	same := false
	err := f.callSource(ctx, func(ctx context.Context, r *source.Remote) (err error) {
		if omitsAuthRevision(r.Version) && name != "" {
			same, err = samePermissionsOf(ctx, r, name, f.Node.Auth().Snapshot())
			return err
		}
		version, err = readUsersVersion(ctx, r, f.Node.Following().Epoch)
		known := f.usersAt.Load()
		same = version.numbered() && known != nil && *known == version
		return err
	})
	if err != nil || same {
		return err
	}
	if err := f.copyUsers(ctx, false); err != nil {
		return err
	}
	f.usersAt.Store(&version)
	return nil
}

// copyUsers has the leader copy the source's users and roles now, and returns when this member has them. With passwords it copies
// their hashes too, which may take a snapshot of the source.
func (f *Front) copyUsers(ctx context.Context, passwords bool) error {
	err := f.f.Ask(ctx, "Users", &holdfastpb.FollowUsersRequest{Passwords: passwords}, new(holdfastpb.FollowUsersResponse))
	if readErr := f.Node.ReadIndex(ctx); readErr != nil {
		return readErr
	}
	if err == nil || !f.Fronts() {
		return nil
	}
	return status.Errorf(codes.Unavailable, "etcdserver: this cluster follows another one, and could not copy its users: %v", err)
}

// authorize checks a client's write before it is forwarded, because the source sees only this member's user. It checks that the
// users have not changed since the request was admitted, and that the client may write all keys of the leases that it names.
// refused is the client's error; err is a failure to check.
func (f *Front) authorize(ctx context.Context, c *command.Command) (refused, err error) {
	users := f.Node.Auth().Snapshot()
	if !users.Enabled() || c.AuthRevision == command.ByMember {
		return nil, nil
	}
	if c.AuthRevision != users.Stamp() && c.Kind != command.KindLeaseRenew {
		return machine.ErrAuthChanged, nil
	}
	if users.IsRoot(c.User) {
		return nil, nil
	}
	leases := leasesOf(c)
	if len(leases) == 0 {
		return nil, nil
	}
	if err := f.awaitSourceRevision(ctx); err != nil { // for the keys that are attached to the leases
		return nil, err
	}
	attached := func(id ident.LeaseID, yield func(key []byte) bool) {
		err = errors.Join(err, f.Node.Leases().Keys(id, yield))
	}
	for id := range leases {
		l, _ := f.Node.Leases().Get(id) // a lease from before a failback keeps its owner
		if refused = users.AllowLease(c.User, l.Owner); refused != nil {
			break
		}
		if refused = users.Allow(auth.Identity{Name: c.User, Revision: users.Revision()}, &command.LeaseRevoke{ID: id}, attached); refused != nil {
			break
		}
	}
	return refused, err
}

// leasesOf returns the leases that a command revokes or attaches keys to. The server has decoded it before.
func leasesOf(c *command.Command) map[ident.LeaseID]bool {
	var request any
	switch c.Kind {
	case command.KindPut:
		put, _, _ := command.DecodePut(c.Payload)
		request = &put
	case command.KindTxn:
		txn, _, _ := command.DecodeTxn(c.Payload)
		request = &txn
	case command.KindLeaseRevoke:
		revoke, _, _ := command.DecodeLeaseRevoke(c.Payload)
		request = &revoke
	}
	leases := map[ident.LeaseID]bool{}
	auth.Leases(request, func(id ident.LeaseID) { leases[id] = true })
	return leases
}

const (
	// loginTimeout is how long a login waits for a sign of the source. Clients give a login two seconds.
	loginTimeout = 1200 * time.Millisecond
	// silentFor is for how long logins do not wait for a source that was silent.
	silentFor = 2 * time.Second
)

// sourceAnswers reports whether the source decides about logins and answers. If not, the copy of the users decides,
// so that an operator can log in to recover.
func (f *Front) sourceAnswers(ctx context.Context) bool {
	if !f.Fronts() || f.Node.Following().Opening() {
		return false
	}
	if at := f.silent.Load(); at != nil && time.Since(*at) < silentFor {
		return false
	}
	asked, cancel := context.WithTimeout(ctx, loginTimeout)
	defer cancel()
	err := f.callSource(asked, func(ctx context.Context, r *source.Remote) error {
		_, err := pb.NewMaintenanceClient(r.Conn).Status(ctx, &pb.StatusRequest{})
		return err
	})
	if asked.Err() != nil && ctx.Err() == nil {
		f.silent.Store(new(time.Now()))
	}
	return err == nil
}

// TryUsers is AwaitUsers for a login. It ignores failures, so that logins work while the source is down.
func (f *Front) TryUsers(ctx context.Context, name string) {
	if f.sourceAnswers(ctx) {
		ctx, cancel := context.WithTimeout(ctx, source.RequestTimeout/2)
		defer cancel()
		_ = f.AwaitUsers(ctx, name) // the copy decides then
	}
}

// SourceLogin has the source check a password. If its verdict differs from acceptedHere, that of the local copy, the
// passwords are copied again. asked is false if the source gave no verdict that counts.
func (f *Front) SourceLogin(ctx context.Context, name, password string, acceptedHere bool) (accepted, asked bool) {
	if !f.sourceAnswers(ctx) {
		return false, false
	}
	soon, cancel := context.WithTimeout(ctx, source.RequestTimeout/2)
	defer cancel()
	r, err := f.f.link.Get(soon, f.Node.Following().Source)
	if err == nil {
		_, err = pb.NewAuthClient(r.Conn).Authenticate(soon, &pb.AuthenticateRequest{Name: name, Password: password})
	}
	if accepted = err == nil; !accepted && !source.Is(err, rpctypes.ErrAuthFailed) {
		return false, false
	}
	if accepted != acceptedHere {
		_ = f.copyUsers(ctx, true) // otherwise the login is refused
	}
	return accepted, f.Fronts()
}
