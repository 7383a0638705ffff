package console

import "net/http"

// showPasswordless answers with the users that were created without a password. The Auth API does not tell them
// apart, and accepts a new password for them without storing it. Only root may ask.
func (c *Console) showPasswordless(w http.ResponseWriter, r *http.Request, _ *session) {
	if err := c.config.Server.AllowAdmin(r.Context()); err != nil {
		httpErrorOf(err).write(w)
		return
	}
	writeJSON(w, http.StatusOK, struct {
		Users []string `json:"users"`
	}{c.config.Server.PasswordlessUsers()})
}
