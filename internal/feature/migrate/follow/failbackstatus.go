package follow

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"golang.org/x/crypto/bcrypt"

	"holdfast/internal/config"
	"holdfast/internal/holdfastpb"
	"holdfast/internal/lib/ident"
	"holdfast/internal/state/machine"
)

// A failback ("follow return") moves this cluster's keys to an etcd, the target. Often that is the source, which this
// cluster followed until it took over the writes (the cut-over). A straggler is a lease that a client still renews
// there.

// failbackReport is what "follow return" has last reported to this member about its etcd. It is not in the log,
// so a new leader knows it only while the command runs.
type failbackReport struct {
	*holdfastpb.FollowBesideRequest
	at time.Time
}

// reportLifetime is how long the leases in a report count as kept alive. The command reports once a second.
const reportLifetime = 10 * time.Second

// failbackStatus describes the etcd to which the keys could be moved back, or returns nil: the former source, or else the one
// that "follow return" has last reported. Open says that this is possible: this cluster still has all history after that etcd's
// revision. The former source also must not have been replaced as lost (now.Raised) or written to since the cut-over.
func (f *Follower) failbackStatus(now *machine.Following) *holdfastpb.FollowWayBack {
	written := f.Status().Latest > now.Final // at the source, after the cut-over
	report := f.failback.Load()
	w := &holdfastpb.FollowWayBack{Compacted: int64(f.Node.Applied().Compacted)}
	switch {
	case now.Reopened():
		return nil
	case report != nil && report.TargetRevision < 0: // the etcd has diverged, which is reported as -revision-1
		w.Target, w.Revision = report.Target, -report.TargetRevision-1
	case now.State == machine.TookOver && (report == nil || report.Target == uint64(now.Source)):
		if f.sourceIsHoldfast.Load() {
			return nil
		}
		w.Target, w.Revision, w.Flags = uint64(now.Source), int64(now.Final), f.returnFlags()
		w.Open = now.Raised == 0 && w.Compacted <= w.Revision && !written
	case report != nil && (now.State == machine.Alone || now.State == machine.TookOver):
		w.Target, w.Revision, w.KeptNanosecondsAgo = report.Target, report.TargetRevision, int64(max(time.Since(report.at), 1))
		w.Open = w.Compacted <= w.Revision
	default:
		return nil
	}
	return w
}

// FailsBackFrom returns the revision of the etcd to which the keys can be moved back, if there is one. A failback needs
// the history after it.
func (f *Follower) FailsBackFrom() (revision ident.Revision, possible bool) {
	w := f.failbackStatus(f.Node.Following())
	return ident.Revision(w.GetRevision()), w.GetOpen()
}

// returnFlags returns the flags with which "follow return" reaches the source as this member does.
func (f *Follower) returnFlags() []string {
	o := f.Source
	if len(o.Endpoints) == 0 {
		return nil
	}
	flags := []string{"--to=" + config.FormatURLs(o.Endpoints)}
	for _, file := range [][2]string{{"--to-cacert=", o.CAFile}, {"--to-cert=", o.CertFile}, {"--to-key=", o.KeyFile}} {
		if file[1] != "" {
			flags = append(flags, file[0]+file[1])
		}
	}
	if f.Node.Auth().Snapshot().Enabled() && (o.User != "" || f.source.CertificateUser() != "root") {
		flags = append(flags, "--to-user=root")
	}
	return flags
}

// mayFollowAfterReturn returns an error unless this member could log in at an etcd that has the users of
// this cluster. Otherwise the cluster would serve nobody after the return.
func (f *Follower) mayFollowAfterReturn() error {
	all := f.Node.Auth().Snapshot()
	if !all.Enabled() {
		return nil
	}
	const problem = "the members could not follow the etcd after the return, because it gets the users of this cluster"
	name := cmp.Or(f.Source.User, f.source.CertificateUser())
	if name == "" {
		return fmt.Errorf("%s, with authentication: restart them with --follow-user and --follow-password-file, or without --follow", problem)
	}
	if !slices.Contains(all.Users(), name) || !slices.Contains(all.User(name).Roles, "root") {
		return fmt.Errorf("%s: they log in as %q, so this cluster needs that user, with the role root", problem, name)
	}
	if f.Source.User == "" {
		return nil
	}
	password, err := f.source.Password()
	if err != nil {
		return err
	}
	if bcrypt.CompareHashAndPassword(all.User(name).Hash, []byte(password)) != nil {
		return fmt.Errorf("%s: write the password that %q has here into %s, on each member", problem, name, f.Source.PasswordFile)
	}
	return nil
}
