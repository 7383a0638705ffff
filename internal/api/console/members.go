package console

import (
	"net/http"
	"strconv"

	"github.com/grpc-ecosystem/grpc-gateway/v2/runtime"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/status"

	"holdfast/internal/holdfastpb"
)

// showCluster answers with the state of the members. Every user may ask for that, as over the API.
func (c *Console) showCluster(w http.ResponseWriter, r *http.Request, n *session) {
	leave := n.acquireCallSlot(r.Context())
	if leave == nil {
		errBusy.write(w)
		return
	}
	defer leave()
	state, err := c.config.Cluster(r.Context())
	if err != nil {
		httpErrorOf(err).write(w)
		return
	}
	writeJSON(w, http.StatusOK, state)
}

// httpErrorOf returns the HTTP error for an error of a call.
func httpErrorOf(err error) *httpError {
	s := status.Convert(err)
	return &httpError{runtime.HTTPStatusFromCode(s.Code()), s.Message()}
}

// changeMembers changes the membership in several steps at once. The server allows that to root
// only, and refuses what would cost the majority.
func (c *Console) changeMembers(w http.ResponseWriter, r *http.Request, n *session) {
	var asked struct {
		Steps []struct {
			Operation string
			ID        string // in hexadecimal digits
			PeerURLs  []string
		}
	}
	if err := c.decodeBody(r, &asked); err != nil {
		err.write(w)
		return
	}
	if !n.editing() {
		errReadOnly.write(w)
		return
	}
	change := &holdfastpb.ChangeRequest{}
	for _, s := range asked.Steps {
		id, err := strconv.ParseUint("0"+s.ID, 16, 64)
		operation, known := holdfastpb.Operation_value[s.Operation]
		if err != nil || !known {
			(&httpError{http.StatusBadRequest, "The membership change has an unknown operation or an invalid member ID."}).write(w)
			return
		}
		change.Steps = append(change.Steps, &holdfastpb.Step{Operation: holdfastpb.Operation(operation), Id: id, PeerUrls: s.PeerURLs})
	}
	_, err := holdfastpb.NewClusterClient(c.config.Conn).Change(r.Context(), change)
	c.cache.clear()
	switch status.Convert(err).Message() {
	case "":
		writeJSON(w, http.StatusOK, struct{}{})
	case rpctypes.ErrorDesc(rpctypes.ErrGRPCUnhealthy):
		(&httpError{http.StatusServiceUnavailable, "Too few members have been connected long enough for a safe change. Try again in a few seconds."}).write(w)
	case rpctypes.ErrorDesc(rpctypes.ErrGRPCLearnerNotReady):
		(&httpError{http.StatusServiceUnavailable, "The new member has not caught up yet. Try again when it has no lag."}).write(w)
	default:
		httpErrorOf(err).write(w)
	}
}

// showLaunch answers with the command that starts a new member, and whether it needs certificate files.
func (c *Console) showLaunch(w http.ResponseWriter, r *http.Request, _ *session) {
	var asked struct {
		Name     string
		PeerURLs []string
	}
	if err := c.decodeBody(r, &asked); err != nil {
		err.write(w)
		return
	}
	command, files, err := c.config.Launch(r.Context(), asked.Name, asked.PeerURLs)
	if err != nil {
		httpErrorOf(err).write(w)
		return
	}
	writeJSON(w, http.StatusOK, struct {
		Command string `json:"command"`
		Files   bool   `json:"files"`
	}{command, files})
}

// repair makes a member in quarantine, whose state is wrong, fetch it from the others. Only root may ask for it.
func (c *Console) repair(w http.ResponseWriter, r *http.Request, n *session) {
	var asked struct{ ID string }
	if err := c.decodeBody(r, &asked); err != nil {
		err.write(w)
		return
	}
	id, err := strconv.ParseUint(asked.ID, 16, 64)
	if err != nil {
		(&httpError{http.StatusBadRequest, "The member ID is invalid."}).write(w)
		return
	}
	if !n.editing() {
		errReadOnly.write(w)
		return
	}
	if err := c.config.Server.AllowAdmin(r.Context()); err != nil {
		httpErrorOf(err).write(w)
		return
	}
	err = c.config.Repair(r.Context(), id)
	c.cache.clear()
	if err != nil {
		(&httpError{http.StatusConflict, err.Error()}).write(w)
		return
	}
	writeJSON(w, http.StatusOK, struct{}{})
}
