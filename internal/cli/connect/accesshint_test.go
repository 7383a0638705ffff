package connect

import (
	"strings"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
)

// TestHintForUnknownUser checks the hint for a certificate, whose name need not be that of a user.
func TestHintForUnknownUser(t *testing.T) {
	for _, request := range []any{&pb.PutRequest{Key: []byte("k")}, &pb.LeaseGrantRequest{}} {
		for _, login := range []*clientv3.AuthConfig{nil, {Username: "app", Password: "hidden"}} {
			c := &Connector{denials: &denials{}}
			c.Spec.Auth = login
			c.denials.last.Store(&denial{user: "app", request: request})
			hint := c.AccessHint(rpctypes.ErrPermissionDenied)
			if strings.Contains(hint, "user add") != (login == nil) || strings.Contains(hint, "the role root") {
				t.Errorf("%T with the login %v gets the hint %q", request, login, hint)
			}
		}
	}
}
