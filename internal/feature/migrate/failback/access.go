package failback

import (
	"bytes"
	"context"
	"crypto/rand"
	"encoding/base64"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"go.etcd.io/etcd/api/v3/authpb"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"holdfast/internal/holdfastpb"
)

// The target is the etcd that the cluster's keys move back to. Until then it is closed: authentication is enabled and
// only root has a role, so no client can write. here is the users and roles of the cluster.

// root is the name of a user and of a role. The role allows everything, whether it was added or not, and
// whatever its permissions are. Versions of etcd list these differently, so they are never copied.
const root = "root"

// LockPassword is the password of root at the target while that is closed, if the cluster has no authentication.
const LockPassword = "holdfast-follow-return"

// access is the users and roles of a cluster.
type access struct {
	enabled bool
	users   map[string]*account
	roles   map[string][]*authpb.Permission
}

// account is a user.
type account struct {
	roles      []string
	hash       []byte // of the password; unknown at the target
	noPassword bool
	made       bool // by this process, so that the rest is known
}

// readAccess reads the users and roles of the target, without the users of replayers. Nobody
// may read the hashes of passwords.
func (t *target) readAccess(ctx context.Context) (*access, error) {
	a := &access{users: map[string]*account{}, roles: map[string][]*authpb.Permission{}}
	users, err := call(ctx, t.auth.UserList, &pb.AuthUserListRequest{})
	if err != nil {
		return nil, fmt.Errorf("list the users of the etcd: %w", err)
	}
	for _, name := range slices.DeleteFunc(users.Users, replayerName().MatchString) {
		u, err := call(ctx, t.auth.UserGet, &pb.AuthUserGetRequest{Name: name})
		if err != nil {
			return nil, fmt.Errorf("read the user %q of the etcd: %w", name, err)
		}
		a.users[name] = &account{roles: u.Roles}
	}
	roles, err := call(ctx, t.auth.RoleList, &pb.AuthRoleListRequest{})
	if err != nil {
		return nil, fmt.Errorf("list the roles of the etcd: %w", err)
	}
	for _, name := range roles.Roles {
		r, err := call(ctx, t.auth.RoleGet, &pb.AuthRoleGetRequest{Role: name})
		if err != nil {
			return nil, fmt.Errorf("read the role %q of the etcd: %w", name, err)
		}
		a.roles[name] = r.Perm
	}
	return a, nil
}

// accessOf returns the users and roles of the cluster.
func accessOf(b *holdfastpb.FollowBesideResponse) *access {
	a := &access{enabled: b.AuthEnabled, users: map[string]*account{}, roles: map[string][]*authpb.Permission{}}
	for _, u := range b.Users {
		a.users[u.Name] = &account{roles: u.Roles, hash: u.Hash, noPassword: u.NoPassword}
	}
	for _, role := range b.Roles {
		permissions := []*authpb.Permission{}
		for _, p := range role.Permissions {
			permissions = append(permissions, &authpb.Permission{PermType: authpb.Permission_Type(p.Type), Key: p.Key, RangeEnd: p.RangeEnd})
		}
		a.roles[role.Name] = permissions
	}
	return a
}

// closeTarget locks clients out of the target etcd for the failback: it enables authentication there, and takes the roles from
// all users but root. It also copies the cluster's users and roles, and makes this process the only one that replays revisions
// there.
func (r *run) closeTarget(ctx context.Context) error {
	t := r.target
	b, err := r.leasesAndUsers(ctx)
	if err != nil {
		return err
	}
	here := accessOf(b)
	if r.targetAccess, err = t.readAccess(ctx); err != nil {
		return err
	}
	if err := r.checkRootPassword(here); err != nil {
		return err
	}
	if err := errors.Join(r.takesUsers(here), r.readEndpoints(ctx)); err != nil {
		return err
	}
	r.warnOfPasswords(here)
	if !t.enabled {
		if err := r.enableAuthentication(ctx, here); err != nil {
			return err
		}
	}
	if err := r.becomeReplayer(ctx); err != nil {
		return err
	}
	// Another process may have begun to open the target just before the claim. Then this one undoes its changes.
	if err = r.check(ctx); errors.Is(err, errHandedOver) {
		r.use(r.admin)
		r.targetAccess = nil
		return errors.Join(err, r.deleteReplayers(ctx), r.openTarget(ctx, here))
	}
	if err != nil {
		return err
	}
	if err := r.checkNotReopened(ctx); err != nil {
		return err
	}
	if r.targetAccess, err = r.target.readAccess(ctx); err != nil {
		return err
	}
	return r.syncAccess(ctx, here)
}

// checkRootPassword fails if authentication has to be enabled at the target etcd, and the operator has to name root's password
// for that but has not. here is the users and roles of the cluster.
func (r *run) checkRootPassword(here *access) error {
	t := r.target
	switch own := here.users[root]; {
	case t.enabled || r.User != "":
	case here.enabled:
		return errors.New("authentication is enabled at this cluster, and not at the etcd: choose the password that locks clients out of the etcd during the return, with --to-user=root:PASSWORD")
	case own != nil && !own.noPassword && !t.takesHashes():
		return errors.New("an etcd 3.4 cannot import the password of the user root: name it with --to-user=root:PASSWORD")
	}
	return nil
}

// becomeReplayer claims the target, and goes on from the revision that it has reached.
func (r *run) becomeReplayer(ctx context.Context) error {
	if err := r.claim(ctx); err != nil {
		return err
	}
	if r.reached != r.at.Load() { // an earlier replayer has gone on; verifyHash covers its revisions
		r.at.Store(r.reached)
		r.watch()
	}
	return nil
}

// enableAuthentication locks clients out of the target etcd: it recreates root with a known password, enables authentication, and
// logs in again. First it records the cluster's users (here) at the etcd, so that this can be undone even if the cluster is lost.
func (r *run) enableAuthentication(ctx context.Context, here *access) error {
	if err := r.writeRecord(ctx, here); err != nil {
		return err
	}
	// A root that exists may have any password or none, and then nobody could log in.
	password := LockPassword
	if r.User != "" {
		password = r.Password
	}
	err := r.makeUser(ctx, root, password)
	if err == nil {
		err = r.setRoles(ctx, root, closedRoles(here, root))
	}
	if err == nil {
		_ = r.leases.renewAll(ctx) // renewals pause until the next login; keepAlive reports failures
		err = do(ctx, r.target.auth.AuthEnable, &pb.AuthEnableRequest{})
	}
	if err != nil {
		return fmt.Errorf("lock other clients out of the etcd: %w", err)
	}
	return r.connect(ctx)
}

// closedRoles returns the roles that a user has at the target while that is closed.
func closedRoles(here *access, name string) []string {
	switch {
	case name != root:
		return nil
	case here.users[root] == nil:
		return []string{root}
	}
	return append(slices.Clone(here.users[root].roles), root)
}

// takesUsers returns an error if a user of the cluster (here) cannot be copied to the target etcd: its name has the form reserved
// for the failback's own users, or it is new there and the etcd is too old to accept a password hash.
func (r *run) takesUsers(here *access) error {
	for _, name := range slices.Sorted(maps.Keys(here.users)) {
		if replayerName().MatchString(name) {
			return fmt.Errorf("this cluster has the user %q, and a return needs names of that form at the etcd", name)
		}
		if name != root && r.targetAccess.users[name] == nil && len(here.users[name].hash) > 0 && !r.target.takesHashes() {
			return fmt.Errorf("an etcd 3.4 cannot import the password of the new user %q: add that user at the etcd, with its password", name)
		}
	}
	return nil
}

// warnOfPasswords names the users whose passwords the target does not get.
func (r *run) warnOfPasswords(here *access) {
	var kept []string
	for name, u := range here.users {
		if !r.target.takesHashes() && len(u.hash) > 0 && (name != root || r.ClusterPassword == "") {
			kept = append(kept, fmt.Sprintf("%q", name))
		}
	}
	if slices.Sort(kept); len(kept) > 0 {
		r.Warn("an etcd 3.4 keeps the passwords that it has. If one of these users has changed its password since, change it there too: %s", strings.Join(kept, ", "))
	}
	if own := here.users[root]; here.enabled && len(own.hash) == 0 && r.User != "" {
		r.Warn("root has no password in this cluster, but keeps that of --to-user at the etcd")
	}
}

// syncAccess makes the roles, users and passwords of the target etcd those of the cluster (here). Users other than root get no
// roles yet, because that is what keeps clients out; openTarget grants them at the end, and sets root's password.
func (r *run) syncAccess(ctx context.Context, here *access) error {
	if err := r.writeRecord(ctx, here); err != nil {
		return err
	}
	for name := range r.targetAccess.users {
		if here.users[name] == nil && name != root {
			if err := r.deleteUser(ctx, name); err != nil {
				return fmt.Errorf("delete the user %q at the etcd: %w", name, err)
			}
		} else if name != root {
			if err := r.setRoles(ctx, name, nil); err != nil {
				return fmt.Errorf("lock the user %q out of the etcd: %w", name, err)
			}
		}
	}
	for name, have := range r.targetAccess.roles {
		if want, wanted := here.roles[name]; name != root && name != RecordRole && (!wanted || !samePermissions(want, have)) {
			if err := r.deleteRole(ctx, name); err != nil {
				return fmt.Errorf("delete the role %q at the etcd: %w", name, err)
			}
		}
	}
	for name, want := range here.roles {
		if _, exists := r.targetAccess.roles[name]; !exists {
			if err := r.makeRole(ctx, name, want); err != nil {
				return fmt.Errorf("give the etcd the role %q: %w", name, err)
			}
		}
	}
	for name, want := range here.users {
		if name == root || replayerName().MatchString(name) {
			continue // root opens the target in the end
		}
		if err := r.syncUser(ctx, name, want); err != nil {
			return fmt.Errorf("give the etcd the user %q: %w", name, err)
		}
	}
	if err := r.setRoles(ctx, root, closedRoles(here, root)); err != nil {
		return fmt.Errorf("give root its roles at the etcd: %w", err)
	}
	return nil
}

// samePermissions reports whether two lists have the same permissions, in any order.
func samePermissions(a, b []*authpb.Permission) bool {
	words := func(list []*authpb.Permission) (all []string) {
		for _, p := range list {
			all = append(all, fmt.Sprintf("%d %q %q", p.PermType, p.Key, p.RangeEnd))
		}
		slices.Sort(all)
		return all
	}
	return slices.Equal(words(a), words(b))
}

// makeRole adds a role with its permissions at the target. The role root needs no permissions.
func (r *run) makeRole(ctx context.Context, name string, permissions []*authpb.Permission) error {
	if err := do(ctx, r.target.auth.RoleAdd, &pb.AuthRoleAddRequest{Name: name}); err != nil {
		return err
	}
	if r.targetAccess.roles[name] = permissions; name == root {
		return nil
	}
	for _, p := range permissions {
		if err := do(ctx, r.target.auth.RoleGrantPermission, &pb.AuthRoleGrantPermissionRequest{Name: name, Perm: p}); err != nil {
			return err
		}
	}
	return nil
}

// deleteRole deletes a role at the target, and from r.targetAccess and its users, as etcd does.
func (r *run) deleteRole(ctx context.Context, name string) error {
	if err := do(ctx, r.target.auth.RoleDelete, &pb.AuthRoleDeleteRequest{Role: name}, rpctypes.ErrRoleNotFound); err != nil {
		return err
	}
	delete(r.targetAccess.roles, name)
	for _, u := range r.targetAccess.users {
		u.roles = slices.DeleteFunc(u.roles, func(role string) bool { return role == name })
	}
	return nil
}

// syncUser gives the target etcd a user with the password of want. Unless this process has created the user in a fitting form, it
// is recreated, with a random password until the hash is set. An etcd 3.4 accepts no hash, so there a user with a password stays
// as it is.
func (r *run) syncUser(ctx context.Context, name string, want *account) error {
	// The API does not tell whether a user can have a password, and nobody can change that.
	have := r.targetAccess.users[name]
	known := have != nil && have.made && have.noPassword == want.noPassword && (len(want.hash) > 0 || len(have.hash) == 0)
	if !known && (len(want.hash) == 0 || r.target.takesHashes()) {
		password := rand.Text()
		if want.noPassword {
			password = ""
		}
		if err := r.makeUser(ctx, name, password); err != nil {
			return err
		}
	}
	return r.givePassword(ctx, name, want)
}

// makeUser adds a user without roles at the target, in place of one with that name.
func (r *run) makeUser(ctx context.Context, name, password string) error {
	if err := r.deleteUser(ctx, name); err != nil {
		return err
	}
	request := &pb.AuthUserAddRequest{Name: name, Password: password, Options: &authpb.UserAddOptions{NoPassword: password == ""}}
	if err := do(ctx, r.target.auth.UserAdd, request); err != nil {
		return err
	}
	r.targetAccess.users[name] = &account{noPassword: password == "", made: true}
	return nil
}

func (r *run) deleteUser(ctx context.Context, name string) error {
	if r.targetAccess.users[name] == nil {
		return nil
	}
	if err := do(ctx, r.target.auth.UserDelete, &pb.AuthUserDeleteRequest{Name: name}, rpctypes.ErrUserNotFound); err != nil {
		return err
	}
	delete(r.targetAccess.users, name)
	return nil
}

// setRoles makes the given roles those of a user at the target.
func (r *run) setRoles(ctx context.Context, name string, roles []string) error {
	u := r.targetAccess.users[name]
	for _, role := range u.roles {
		if !slices.Contains(roles, role) {
			if err := do(ctx, r.target.auth.UserRevokeRole, &pb.AuthUserRevokeRoleRequest{Name: name, Role: role}, rpctypes.ErrRoleNotGranted); err != nil {
				return err
			}
		}
	}
	u.roles = slices.DeleteFunc(u.roles, func(role string) bool { return !slices.Contains(roles, role) })
	return r.grantRoles(ctx, name, roles)
}

// grantRoles gives a user of the target those of some roles that it lacks. It skips a user or role that is
// gone, because clients of an open target may have deleted it.
func (r *run) grantRoles(ctx context.Context, name string, roles []string) error {
	u := r.targetAccess.users[name]
	for _, role := range roles {
		if u == nil || slices.Contains(u.roles, role) {
			continue
		}
		if err := do(ctx, r.target.auth.UserGrantRole, &pb.AuthUserGrantRoleRequest{User: name, Role: role}, rpctypes.ErrRoleNotFound, rpctypes.ErrUserNotFound); err != nil {
			return err
		}
		u.roles = append(u.roles, role)
	}
	return nil
}

// givePassword gives a user of the target etcd the password that it has in the cluster, by its hash. An etcd 3.4 accepts no hash;
// there only root's password can be set, if the operator has given it in clear.
func (r *run) givePassword(ctx context.Context, name string, want *account) error {
	have := r.targetAccess.users[name]
	request := &pb.AuthUserChangePasswordRequest{Name: name}
	switch {
	case have == nil || len(want.hash) == 0 || bytes.Equal(want.hash, have.hash):
		return nil
	case r.target.takesHashes():
		request.HashedPassword = base64.StdEncoding.EncodeToString(want.hash)
	case name == root && r.ClusterPassword != "" && r.ClusterPassword != r.target.password:
		request.Password = r.ClusterPassword
	default:
		return nil
	}
	if err := do(ctx, r.target.auth.UserChangePassword, request); err != nil {
		return err
	}
	have.hash = want.hash
	return nil
}

// openTarget lets clients into the target etcd again: it restores the authentication setting, the users' roles and root to what
// the cluster has (here). Clients may write from the first step on, so it takes nothing away that they could have made.
func (r *run) openTarget(ctx context.Context, here *access) (err error) {
	if r.targetAccess == nil {
		if r.targetAccess, err = r.target.readAccess(ctx); err != nil {
			return err
		}
	}
	if !here.enabled {
		if err := do(ctx, r.target.auth.AuthDisable, &pb.AuthDisableRequest{}); err != nil {
			return err
		}
		_, exists := r.targetAccess.roles[root]
		if _, wanted := here.roles[root]; exists && !wanted { // an etcd with authentication refuses this
			if err := r.deleteRole(ctx, root); err != nil {
				return err
			}
		}
	}
	for name, u := range here.users {
		if err := r.grantRoles(ctx, name, u.roles); err != nil {
			return err
		}
	}
	clusterRoot := here.users[root]
	if !here.enabled {
		if err := r.restoreRoot(ctx, clusterRoot); err != nil {
			return err
		}
	}
	if err := r.deleteRole(ctx, RecordRole); err != nil || !here.enabled {
		return err
	}
	return r.givePassword(ctx, root, clusterRoot) // last, because it ends the login of this process
}

// restoreRoot undoes the failback's changes to the user root at the target etcd, where authentication is disabled again.
// clusterRoot is that user in the cluster, or nil if it has none.
func (r *run) restoreRoot(ctx context.Context, clusterRoot *account) error {
	if clusterRoot == nil {
		return r.deleteUser(ctx, root)
	}
	if len(clusterRoot.hash) == 0 {
		if err := r.syncUser(ctx, root, clusterRoot); err != nil {
			return err
		}
	}
	if r.targetAccess.users[root] == nil {
		return nil
	}
	if err := r.setRoles(ctx, root, clusterRoot.roles); err != nil {
		return err
	}
	return r.givePassword(ctx, root, clusterRoot)
}
