package parity

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"go.etcd.io/etcd/api/v3/authpb"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

// identities has the tokens that each side has issued.
type identities struct {
	tokens [2]map[string]string
	// passwords has the passwords with which the users have logged in.
	passwords map[string]string
	// root is the current password of root.
	root string
}

// reader is the name of the run's own session as root, with which it reads the state while
// authentication is enabled. The run renews its token when it becomes invalid.
const reader = "reader"

func newIdentities() identities {
	return identities{tokens: [2]map[string]string{{}, {}}, passwords: map[string]string{}}
}

// with returns the operation with the token of its user.
func (i *identities) with(side int, o Operation) Operation {
	if o.As == "" {
		return o
	}
	token, ok := i.tokens[side][o.As]
	if !ok {
		token = "never" + strings.TrimLeft(o.As, "abcdefghijklmnopqrstuvwxyz\u0141") // what is left of a name like bad.1 is the index of a token
	}
	o.Metadata = maps.Clone(o.Metadata)
	if o.Metadata == nil {
		o.Metadata = map[string]string{}
	}
	o.Metadata["token"] = token
	return o
}

// learn records the tokens and passwords of successful requests.
func (i *identities) learn(o Operation, answers [2]Answer) {
	if len(answers[0].Messages) != 1 || len(answers[1].Messages) != 1 {
		return
	}
	switch r := o.Request.(type) {
	case *pb.AuthUserAddRequest:
		if r.Name == "root" {
			i.root = r.Password
		}
	case *pb.AuthUserChangePasswordRequest:
		if r.Name == "root" {
			i.root = r.Password
		}
	case *pb.AuthenticateRequest:
		name := r.Name
		if o.As == reader {
			name = reader
		} else {
			i.passwords[name] = r.Password
		}
		for side, a := range answers {
			i.tokens[side][name] = a.Messages[0].(*pb.AuthenticateResponse).Token
		}
	}
}

// endsReader reports whether a successful operation may invalidate the token of the run.
func (o Operation) endsReader() bool {
	if r, ok := o.Request.(*pb.AuthUserChangePasswordRequest); ok {
		return r.Name == "root"
	}
	_, ok := o.Request.(*pb.AuthEnableRequest)
	return ok
}

// asReader returns the request for a token of the run.
func (i *identities) asReader() Operation { return with(reader, authenticate("root", i.root)) }

// again returns the requests for new tokens after a restart, because etcd's tokens do not survive
// it. For a user whose password has changed, this request fails, and the old token stays invalid on
// both sides.
func (i *identities) again() []Operation {
	all := []Operation{i.asReader()}
	for _, name := range slices.Sorted(maps.Keys(i.passwords)) {
		all = append(all, authenticate(name, i.passwords[name]))
	}
	return all
}

// changesAuth reports whether users, roles and permissions have to be read again after the
// operation.
func (o Operation) changesAuth() bool {
	if o.IsRestart() {
		return true
	}
	if o.Method.Parent() != "etcdserverpb.Auth" {
		return false
	}
	switch o.Method.Name() {
	case "AuthStatus", "UserGet", "UserList", "RoleGet", "RoleList", "Authenticate":
		return false
	}
	return true
}

// reader returns the user with which a run reads the state, or "" if authentication is disabled.
func (s *State) reader() string {
	if s.AuthEnabled {
		return reader
	}
	return ""
}

// learnAuth records an answer of the Auth service.
func (s *State) learnAuth(o Operation, a Answer) {
	if len(a.Messages) != 1 {
		return
	}
	switch m := a.Messages[0].(type) {
	case *pb.AuthEnableResponse:
		s.AuthEnabled = true
	case *pb.AuthDisableResponse:
		s.AuthEnabled = false
	case *pb.AuthStatusResponse:
		s.AuthEnabled = m.Enabled
	case *pb.AuthRoleGetResponse:
		s.Permissions[o.Request.(*pb.AuthRoleGetRequest).Role] = m.Perm
	}
}

// grantsTwice reports whether etcd would store a range twice if it were granted. Among several
// ranges with the same key, etcd only replaces the first.
func (s *State) grantsTwice(role string, key, end []byte) bool {
	first := true
	for _, p := range s.Permissions[role] {
		if !slices.Equal(p.Key, key) {
			continue
		}
		if slices.Equal(p.RangeEnd, end) {
			return !first
		}
		first = false
	}
	return false
}

// hasTwice reports whether a range occurs twice.
func hasTwice(perms []*authpb.Permission) bool {
	seen := map[string]bool{}
	for _, p := range perms {
		interval := fmt.Sprintf("%q %q", p.Key, p.RangeEnd)
		if seen[interval] {
			return true
		}
		seen[interval] = true
	}
	return false
}

// inverted reports whether a range is empty because its end is not after its key.
func inverted(key, end []byte) bool {
	return len(end) > 0 && !(len(end) == 1 && end[0] == 0) && slices.Compare(end, key) <= 0
}

// hasInverted reports whether a request has such a range.
func hasInverted(request proto.Message) bool {
	switch r := request.(type) {
	case *pb.RangeRequest:
		return inverted(r.GetKey(), r.GetRangeEnd())
	case *pb.DeleteRangeRequest:
		return inverted(r.GetKey(), r.GetRangeEnd())
	case *pb.WatchRequest:
		return inverted(r.GetCreateRequest().GetKey(), r.GetCreateRequest().GetRangeEnd())
	case *pb.TxnRequest:
		return slices.ContainsFunc(r.Compare, func(c *pb.Compare) bool { return inverted(c.Key, c.RangeEnd) }) ||
			slices.ContainsFunc(slices.Concat(r.Success, r.Failure), func(op *pb.RequestOp) bool {
				return hasInverted(op.GetRequestRange()) || hasInverted(op.GetRequestDeleteRange()) || (op.GetRequestTxn() != nil && hasInverted(op.GetRequestTxn()))
			})
	}
	return false
}

// concerns reports whether an operation should be able to change the user or role with this name.
func (o Operation) concerns(name string) bool {
	switch r := o.Request.(type) {
	case *pb.AuthRoleDeleteRequest: // users lose the role
		return true
	case interface{ GetName() string }:
		return r.GetName() == name
	case *pb.AuthUserGrantRoleRequest:
		return r.GetUser() == name
	case *pb.AuthRoleRevokePermissionRequest:
		return r.GetRole() == name
	}
	return true
}

// readAuth lists the users and roles, and reads the wanted ones. It passes each request to do, which
// returns the answer.
func readAuth(wanted func(name string) bool, do func(Operation) (left Answer, ok bool)) {
	do(auth("AuthStatus", &pb.AuthStatusRequest{}))
	if a, ok := do(auth("UserList", &pb.AuthUserListRequest{})); ok {
		for _, name := range a.Messages[0].(*pb.AuthUserListResponse).Users {
			if wanted(name) {
				do(auth("UserGet", &pb.AuthUserGetRequest{Name: name}))
			}
		}
	}
	if a, ok := do(auth("RoleList", &pb.AuthRoleListRequest{})); ok {
		for _, name := range a.Messages[0].(*pb.AuthRoleListResponse).Roles {
			if wanted(name) {
				do(auth("RoleGet", &pb.AuthRoleGetRequest{Role: name}))
			}
		}
	}
}

// authRules checks that a token is not empty. The tokens of the two sides differ.
func authRules(name string, m proto.Message) []string {
	if r, ok := m.(*pb.AuthenticateResponse); ok && strings.TrimSpace(r.Token) == "" {
		return []string{name + ": an empty token"}
	}
	return nil
}
