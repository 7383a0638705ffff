package leases

import (
	"context"

	clientv3 "go.etcd.io/etcd/client/v3"

	"holdfast/internal/cli/connect"
)

// open gives the session a client that can log in again after any outage. The caller closes that client.
func (s *session) open(c *connect.Connector) error {
	client, err := c.Open(c.Spec.Endpoints...)
	if err != nil {
		return err
	}
	if client.Username != "" {
		withoutLogin := *c
		withoutLogin.Spec.Auth = nil
		logins, err := withoutLogin.Open(c.Spec.Endpoints...)
		if err != nil {
			_ = client.Close()
			return err
		}
		logInThrough(client, logins)
	}
	s.client = client
	return nil
}

// logInThrough makes client send its logins through another client that has no token, and closes the two together.
// clientv3 sends its old token with each login, and etcd 3.4 refuses that login for ever once it has lost the token,
// as in a restart or a restore.
func logInThrough(client, logins *clientv3.Client) {
	client.Auth = separateLogins{client.Auth, logins}
	context.AfterFunc(client.Ctx(), func() { _ = logins.Close() })
}

type separateLogins struct {
	clientv3.Auth
	logins *clientv3.Client
}

// Authenticate implements clientv3.Auth.
func (s separateLogins) Authenticate(ctx context.Context,
	user, password string) (*clientv3.AuthenticateResponse, error) {
	return s.logins.Authenticate(ctx, user, password)
}
