package console

import "net/http"

// showPasswordless answers with the users that were created without a password. The Auth API does not tell them
// apart, and accepts a new password for them without storing it. Only root may ask.
func (c *Console) showPasswordless(_ http.ResponseWriter, r *http.Request, _ *session) (any, error) {
	if err := c.config.Server.Access.AllowAdmin(r.Context()); err != nil {
		return nil, err
	}
	return map[string]any{"users": c.config.Server.Access.PasswordlessUsers()}, nil
}
