package failback

import (
	"context"
	"errors"
	"fmt"
	"strings"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"holdfast/internal/feature/migrate/source"
	"holdfast/internal/lib/throttle"
)

// The target is the etcd that the cluster's keys move back to (a return). LockPassword is the password that this
// process gives root there to keep other clients out, if the cluster has no authentication.

// passwords returns the passwords with which to try logging in as root at the target etcd, in order; "" stands for the client
// certificate. LockPassword is the one that an earlier run may have set to keep clients out.
func (r *run) passwords() (all []string) {
	switch {
	case r.User != "":
		all = []string{r.Password}
	case r.CertificateUser == root:
		all = []string{"", LockPassword}
	default:
		all = []string{LockPassword}
	}
	if (r.handed || r.follows && !r.KeepReady) && r.ClusterPassword != "" { // the last step of a return gives it to the target
		all = append(all, r.ClusterPassword)
	}
	return all
}

// connect logs in at the target as root, and waits until it answers.
func (r *run) connect(ctx context.Context) error {
	switch {
	case r.User != "" && r.User != root:
		return fmt.Errorf("the user %q cannot lock other clients out of the etcd: only its user root can", r.User)
	case r.User != "" && r.Password == "":
		return errors.New("the password of root at the etcd must not be empty")
	}
	t, err := r.awaitLogin(ctx, root, r.passwords()...)
	if loginRefused(err) {
		return fmt.Errorf("the etcd refuses the login as root: %w. %s", withoutGRPCPrefix(err), r.loginAdvice())
	}
	if err == nil {
		r.close()
		r.admin, r.target = t, t
		r.leases.renewer.Store(t)
	}
	return err
}

// awaitLogin logs in with the first of some passwords that the target accepts, and waits until the target answers.
func (r *run) awaitLogin(ctx context.Context, user string, passwords ...string) (t *target, err error) {
	for ; ; throttle.Sleep(ctx, 10*retryPause) {
		for _, password := range passwords {
			if t, err = r.logIn(ctx, user, password); !loginRefused(err) {
				break
			}
		}
		switch {
		case err == nil || loginRefused(err):
			return t, err
		case ctx.Err() != nil:
			return nil, fmt.Errorf("the etcd does not answer: %w", err)
		}
		if r.Diagnose != nil {
			if refused := r.Diagnose(ctx); refused != nil {
				return nil, refused
			}
		}
		r.warn("waiting until the etcd answers: %v", withoutGRPCPrefix(err))
	}
}

// logIn connects as a user with a password, or by certificate if that is "".
func (r *run) logIn(ctx context.Context, user, password string) (*target, error) {
	if password == "" {
		user = ""
	}
	c, err := r.Open(user, password)
	if err != nil {
		return nil, err
	}
	if user != "" {
		// A client sends its token with every request. An etcd 3.4 refuses even a login if it does not know that token, as
		// after its restart. So c logs in through a client that has none. Nothing else uses c.Auth.
		anonymous, err := r.Open("", "")
		if err != nil {
			c.Close()
			return nil, err
		}
		c.Auth = anonymous.Auth
		context.AfterFunc(c.Ctx(), func() { anonymous.Close() })
	}
	t := &target{Client: c, user: user, password: password}
	t.kv, t.auth = pb.NewKVClient(t), pb.NewAuthClient(t)
	if err = t.handshake(ctx); err == nil {
		err = t.mayManage(ctx)
	}
	if err == nil && r.target != nil && t.cluster != r.target.cluster {
		err = fmt.Errorf("the cluster %x answers in place of %x", t.cluster, r.target.cluster)
	}
	if err != nil {
		c.Close()
		return nil, err
	}
	return t, nil
}

// use makes t the connection for all requests to the target etcd. It closes the previous one, unless that is root's.
func (r *run) use(t *target) {
	r.leases.renewer.Store(t)
	if r.target != r.admin {
		r.target.Close()
	}
	r.target = t
}

// noPassword is in etcd's answer to a password for a user that cannot have one. The API has no error for it.
const noPassword = "no password user"

// loginRefused reports whether the target does not take this process for root.
func loginRefused(err error) bool {
	return source.Is(err, rpctypes.ErrAuthFailed, rpctypes.ErrPermissionDenied, rpctypes.ErrUserEmpty, rpctypes.ErrUserNotFound) ||
		err != nil && strings.Contains(err.Error(), noPassword)
}

// loginAdvice says what to do if the target refuses the login as root.
func (r *run) loginAdvice() string {
	switch {
	case r.User != "" && r.handed:
		return "The password of --to-user is not the right one. The last step of a return gives root the password that it has in this cluster: try that"
	case r.User != "":
		return "The password of --to-user must be the one that root has at the etcd"
	case r.CertificateUser == root:
		return "It accepts the name in a certificate only if it runs with --client-cert-auth. Or give the password, with --to-user=root"
	case r.CertificateUser != "":
		return fmt.Sprintf("The certificate belongs to %q. Use one for root, or give the password, with --to-user=root", r.CertificateUser)
	}
	return "It has authentication enabled: give the password, with --to-user=root"
}

// mayManage records whether the target has authentication enabled, and fails if this user may not manage users there.
func (t *target) mayManage(ctx context.Context) error {
	_, err := call(ctx, t.auth.Authenticate, &pb.AuthenticateRequest{})
	if t.enabled = !errors.Is(err, rpctypes.ErrAuthNotEnabled); t.enabled && err != nil && !loginRefused(err) {
		return err
	}
	return do(ctx, t.auth.UserList, &pb.AuthUserListRequest{})
}
