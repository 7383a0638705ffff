package parity

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc/metadata"

	"go.etcd.io/etcd/api/v3/authpb"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3election/v3electionpb"
)

// tokenAge is what has happened between a login and the use of its token.
type tokenAge string

const (
	fresh       tokenAge = "fresh"
	expired     tokenAge = "expired"
	otherAdded  tokenAge = "other user added"
	newPassword tokenAge = "new password"
	userDeleted tokenAge = "user deleted"
	addedAgain  tokenAge = "user deleted and added again"
)

// Each user's password is its name. The user root cannot be deleted, so secondRoot stands in for it then.
const (
	plainUser, plainRole = "plain", "app"
	secondRoot           = "second-root"
	bystander            = "bystander" // makes the changes, and has the role root
)

// A tokenCell is one call of the matrix, with the outcomes at both servers.
type tokenCell struct {
	jwt, root      bool
	age            tokenAge
	method         string
	etcd, holdfast string
}

// TestTokens calls every method of etcd's API as root and as a plain user, with simple tokens and with JWTs of every
// age. The outcome must be etcd's, or differ as tokenDifferences says. Each listed difference must occur.
func TestTokens(t *testing.T) {
	t.Parallel()
	kinds := []string{"simple", "jwt"}
	ages := []tokenAge{fresh, expired, otherAdded, newPassword, userDeleted, addedAgain}
	var seen sync.Map // the indexes of the differences that have occurred
	var compared atomic.Int64
	t.Cleanup(func() {
		complete := int(compared.Load()) == len(kinds)*len(ages)
		for i, d := range tokenDifferences {
			if _, ok := seen.Load(i); !ok && complete {
				t.Errorf("this difference has not occurred: %s", d.reason)
			}
		}
	})
	for _, kind := range kinds {
		for _, age := range ages {
			t.Run(kind+" "+string(age), func(t *testing.T) {
				t.Parallel()
				for _, c := range compareTokens(t, kind == "jwt", age) {
					if c.etcd == c.holdfast {
						continue
					}
					i := slices.IndexFunc(tokenDifferences, func(d tokenDifference) bool { return d.covers(c) })
					if seen.Store(i, true); i < 0 {
						t.Errorf("%s, root %v: etcd %q, Holdfast %q", c.method, c.root, c.etcd, c.holdfast)
					}
				}
				compared.Add(1)
			})
		}
	}
}

// The matrix leaves out no method.
func TestTokenCallsHaveEveryMethod(t *testing.T) {
	missing := etcdMethods()
	for _, call := range tokenCalls(holdings{leader: &v3electionpb.LeaderKey{}, member: &pb.Member{}}) {
		delete(missing, call.method)
	}
	for name := range missing {
		t.Errorf("tokenCalls has no call of %s", name)
	}
}

// compareTokens makes all calls at a new etcd and a new Holdfast, with tokens of one kind and age.
func compareTokens(t *testing.T, jwt bool, age tokenAge) (cells []tokenCell) {
	dir, settings := t.TempDir(), DefaultSettings
	if age == expired {
		settings.TokenSeconds = 1
	}
	if jwt {
		key := filepath.Join(dir, "jwt.key")
		if err := os.WriteFile(key, []byte("a key for this test"), 0o600); err != nil {
			t.Fatal(err)
		}
		settings.AuthToken = fmt.Sprintf("jwt,sign-method=HS256,priv-key=%s,ttl=%ds", key, settings.tokenTTL())
	}
	users := []string{plainUser, "root"} // root is last, because it may disable authentication
	if age == userDeleted || age == addedAgain {
		users[1] = secondRoot
	}
	etcd := &tokenSide{t: t, System: startEtcd(t, "etcd", dir, settings)}
	holdfast := &tokenSide{t: t, System: startHoldfast(t, dir, settings)}
	sides, methods := []*tokenSide{etcd, holdfast}, etcdMethods()
	for _, side := range sides {
		side.prepare(users)
	}
	for _, side := range sides {
		side.age(users, age)
	}
	for _, user := range users {
		left, right := tokenCalls(etcd.holdings[user]), tokenCalls(holdfast.holdings[user])
		for i, call := range left {
			cells = append(cells, tokenCell{
				jwt: jwt, root: user != plainUser, age: age, method: string(call.method),
				etcd:     firstOutcome(etcd.Conn(), methods[call.method], call.request, etcd.tokens[user]),
				holdfast: firstOutcome(holdfast.Conn(), methods[call.method], right[i].request, holdfast.tokens[user]),
			})
		}
	}
	return cells
}

// tokenSide is one of the two servers, with what the users have there.
type tokenSide struct {
	System
	t        *testing.T
	holdings map[string]holdings
	tokens   map[string]string
}

func (s *tokenSide) must(_ any, err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatalf("%s: %v", s.Name(), err)
	}
}

func (s *tokenSide) addUser(ctx context.Context, name string) {
	auth, role := pb.NewAuthClient(s.Conn()), "root"
	if name == plainUser {
		role = plainRole
	}
	s.must(auth.UserAdd(ctx, &pb.AuthUserAddRequest{Name: name, Password: name}))
	s.must(auth.UserGrantRole(ctx, &pb.AuthUserGrantRoleRequest{User: name, Role: role}))
}

func (s *tokenSide) logIn(name string) string {
	login := &pb.AuthenticateRequest{Name: name, Password: name}
	r, err := pb.NewAuthClient(s.Conn()).Authenticate(s.t.Context(), login)
	s.must(r, err)
	return r.Token
}

// prepare creates the users and their holdings, enables authentication, and logs the users in.
func (s *tokenSide) prepare(users []string) {
	ctx, auth := s.t.Context(), pb.NewAuthClient(s.Conn())
	permission := &authpb.Permission{
		PermType: authpb.Permission_READWRITE, Key: []byte("app/"), RangeEnd: []byte("app0"),
	}
	s.must(auth.RoleAdd(ctx, &pb.AuthRoleAddRequest{Name: plainRole}))
	s.must(auth.RoleGrantPermission(ctx, &pb.AuthRoleGrantPermissionRequest{Name: plainRole, Perm: permission}))
	for _, name := range []string{"root", secondRoot, bystander, plainUser} {
		s.addUser(ctx, name)
	}
	members, err := pb.NewClusterClient(s.Conn()).MemberList(ctx, &pb.MemberListRequest{})
	s.must(members, err)
	s.holdings, s.tokens = map[string]holdings{}, map[string]string{}
	for _, user := range users {
		lease, err := pb.NewLeaseClient(s.Conn()).LeaseGrant(ctx, &pb.LeaseGrantRequest{TTL: 1000})
		s.must(lease, err)
		campaign := &v3electionpb.CampaignRequest{Name: []byte("app/election-" + user), Lease: lease.ID}
		won, err := v3electionpb.NewElectionClient(s.Conn()).Campaign(ctx, campaign)
		s.must(won, err)
		s.holdings[user] = holdings{user, lease.ID, won.Leader, members.Members[0]}
	}
	s.must(auth.AuthEnable(ctx, &pb.AuthEnableRequest{}))
	for _, user := range users {
		s.tokens[user] = s.logIn(user)
	}
}

// age lets the tokens of the users reach an age.
func (s *tokenSide) age(users []string, age tokenAge) {
	if age == expired {
		s.awaitExpiry()
		return
	}
	ctx := metadata.AppendToOutgoingContext(s.t.Context(), "token", s.logIn(bystander))
	auth := pb.NewAuthClient(s.Conn())
	for _, user := range users {
		switch age {
		case fresh, expired:
		case otherAdded:
			s.addUser(ctx, "other-than-"+user)
		case newPassword:
			s.must(auth.UserChangePassword(ctx, &pb.AuthUserChangePasswordRequest{Name: user, Password: "new"}))
		case userDeleted, addedAgain:
			s.must(auth.UserDelete(ctx, &pb.AuthUserDeleteRequest{Name: user}))
			if age == addedAgain {
				s.addUser(ctx, user)
			}
		}
	}
}

// awaitExpiry returns when the tokens so far have expired. To try one of them would keep it alive. So it tries later
// ones, each of them once.
func (s *tokenSide) awaitExpiry() {
	method := etcdMethods()["Range"]
	for wait := 2 * time.Second; wait < requestTimeout; wait *= 2 {
		later := s.logIn(bystander)
		<-time.After(wait)
		if firstOutcome(s.Conn(), method, &pb.RangeRequest{Key: []byte("key")}, later) == invalidToken {
			return
		}
	}
	s.t.Fatalf("the tokens of %s do not expire", s.Name())
}
