// Package logins answers who can log in at a cluster. A command that changes users, authentication or the secret asks
// it about the state after that change.
//
// Invariants:
//
//	L1  An answer is No only if every member has told its settings. A silent member makes it Unknown.
//
// Use: a member describes itself with MemberOf and UsersOf. A command gets that with AskUsers and AskMembers.
package logins

import (
	"context"
	"errors"
	"slices"

	"golang.org/x/crypto/bcrypt"
	"google.golang.org/grpc"

	"holdfast/internal/config"
	"holdfast/internal/feature/diagnose/remedy"
	"holdfast/internal/holdfastpb"
	"holdfast/internal/state/auth"
)

// Users says which users have a password, and which have the role root.
type Users struct{ *holdfastpb.Users }

// UsersOf returns the users of a store, by name.
func UsersOf(s *auth.Snapshot) Users {
	users := &holdfastpb.Users{AuthEnabled: s.Enabled()}
	for _, name := range s.Users() {
		u := s.User(name)
		isRoot := s.IsRoot(name) || name == auth.Root // "auth enable" grants the role to the user root
		if isRoot {
			users.Roots = append(users.Roots, name)
		}
		// No member accepts an empty password. The comparison is slow, so only the few roots get it.
		if u.HasPassword() && (!isRoot || bcrypt.CompareHashAndPassword(u.Hash, nil) != nil) {
			users.WithPassword = append(users.WithPassword, name)
		}
	}
	return Users{users}
}

// AskUsers asks a member for the users. It needs the role root.
func AskUsers(ctx context.Context, conn grpc.ClientConnInterface) (Users, error) {
	request := &holdfastpb.OverviewRequest{OnlyUsers: true}
	r, err := holdfastpb.NewOverviewClient(conn).Get(ctx, request, grpc.WaitForReady(true))
	if err == nil && r.Users == nil { // an empty list would mean that nobody can be locked out
		err = errors.New("the member does not tell its users")
	}
	return Users{r.GetUsers()}, err
}

// WithoutRoot returns the users after one of them has lost the role root.
func (u Users) WithoutRoot(name string) Users {
	roots := slices.DeleteFunc(slices.Clone(u.Roots), func(root string) bool { return root == name })
	return Users{&holdfastpb.Users{AuthEnabled: u.AuthEnabled, WithPassword: u.WithPassword, Roots: roots}}
}

// WithoutPassword returns the users after one of them has lost its password.
func (u Users) WithoutPassword(name string) Users {
	others := slices.DeleteFunc(slices.Clone(u.WithPassword), func(user string) bool { return user == name })
	return Users{&holdfastpb.Users{AuthEnabled: u.AuthEnabled, WithPassword: others, Roots: u.Roots}}
}

// HasPassword reports whether a user can log in with a password.
func (u Users) HasPassword(name string) bool { return slices.Contains(u.GetWithPassword(), name) }

// RootNeedsCertificate reports whether there are users with the role root, and none of them has a password.
func (u Users) RootNeedsCertificate() bool {
	return len(u.GetRoots()) > 0 && !slices.ContainsFunc(u.Roots, u.HasPassword)
}

// Members says how the members admit clients.
type Members struct {
	each []*holdfastpb.MemberLogins // nil for a member that has not told it
}

// MemberOf returns how a member with these settings admits clients.
func MemberOf(c *config.Config) *holdfastpb.MemberLogins {
	secure := slices.ContainsFunc(c.ListenClientURLs, config.IsSecure)
	return &holdfastpb.MemberLogins{
		CertificatesRequired:  secure && c.ClientCertificates(),
		CertificatesNameUsers: secure && (c.SecretFile != "" || c.ClientCertAuth),
		OnlySecret:            c.SecretFile != "" && c.TrustedCAFile == "",
	}
}

// AskMembers asks a member about all members. That takes seconds if one of them is silent.
func AskMembers(ctx context.Context, conn grpc.ClientConnInterface) (members Members, err error) {
	r, err := holdfastpb.NewOverviewClient(conn).Get(ctx, &holdfastpb.OverviewRequest{})
	for _, m := range r.GetMembers() {
		members.each = append(members.each, m.Details.GetLogins())
	}
	return members, err
}

// any returns whether a member has a property (L1).
func (members Members) any(has func(*holdfastpb.MemberLogins) bool) remedy.Fact {
	switch {
	case slices.ContainsFunc(members.each, func(m *holdfastpb.MemberLogins) bool { return m != nil && has(m) }):
		return remedy.Yes
	case len(members.each) == 0 || slices.Contains(members.each, nil):
		return remedy.Unknown
	}
	return remedy.No
}

// NoneIsKnownToAdmitByCertificate reports whether members have told their settings, and none of them lets a user
// without a password log in. A silent member may, but nobody can log in there now.
func (members Members) NoneIsKnownToAdmitByCertificate() bool {
	told := slices.ContainsFunc(members.each, func(m *holdfastpb.MemberLogins) bool { return m != nil })
	return told && members.any((*holdfastpb.MemberLogins).GetCertificatesNameUsers) != remedy.Yes
}

// RequireCertificates returns whether some member refuses a client that has only a password.
func (members Members) RequireCertificates() remedy.Fact {
	return members.any((*holdfastpb.MemberLogins).GetCertificatesRequired)
}

// Shape returns what the remedies need to know about the members.
func (members Members) Shape() remedy.Shape {
	hasOthers := members.any(func(m *holdfastpb.MemberLogins) bool { return !m.OnlySecret })
	return remedy.Shape{OnlySecret: -hasOthers}
}
