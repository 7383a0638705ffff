package console

import (
	"errors"
	"net/http"
	"strconv"

	"github.com/grpc-ecosystem/grpc-gateway/v2/runtime"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/status"

	"holdfast/internal/holdfastpb"
)

// showCluster answers with the state of the members. Every user may ask for that, as over the API.
func (c *Console) showCluster(_ http.ResponseWriter, r *http.Request, n *session) (any, error) {
	if !n.acquireCallSlot(r.Context()) {
		return nil, errBusy
	}
	defer n.releaseCallSlot()
	return c.config.Cluster(r.Context(), c.sessionInfo(r, n).Root)
}

// httpErrorOf returns the HTTP error for an error of a call.
func httpErrorOf(err error) *httpError {
	if own := (*httpError)(nil); errors.As(err, &own) {
		return own
	}
	s := status.Convert(err)
	return &httpError{runtime.HTTPStatusFromCode(s.Code()), s.Message()}
}

// changeMembers changes the membership in several steps at once. The server allows that to root
// only, and refuses what would cost the majority.
func (c *Console) changeMembers(_ http.ResponseWriter, r *http.Request, n *session) (any, error) {
	var asked struct {
		Steps []struct {
			Operation string
			ID        string // in hexadecimal digits
			PeerURLs  []string
		}
	}
	if err := c.decodeBody(r, &asked); err != nil {
		return nil, err
	}
	if !n.editing.Load() {
		return nil, errReadOnly
	}
	change := &holdfastpb.ChangeRequest{}
	for _, s := range asked.Steps {
		id, err := strconv.ParseUint("0"+s.ID, 16, 64)
		operation, known := holdfastpb.Operation_value[s.Operation]
		if err != nil || !known {
			return nil, &httpError{http.StatusBadRequest, "The membership change has an unknown operation or an invalid member ID."}
		}
		change.Steps = append(change.Steps, &holdfastpb.Step{Operation: holdfastpb.Operation(operation), Id: id, PeerUrls: s.PeerURLs})
	}
	_, err := holdfastpb.NewClusterClient(c.config.Conn).Change(r.Context(), change)
	c.cache.clear()
	switch status.Convert(err).Message() {
	case "":
		return struct{}{}, nil
	case rpctypes.ErrorDesc(rpctypes.ErrGRPCUnhealthy):
		return nil, &httpError{http.StatusServiceUnavailable, "Too few members are healthy, or have been connected " +
			"long enough, for a safe change. Try again in a few seconds."}
	case rpctypes.ErrorDesc(rpctypes.ErrGRPCLearnerNotReady):
		return nil, &httpError{http.StatusServiceUnavailable, "The new member has not caught up yet. Try again when it has no lag."}
	default:
		return nil, err
	}
}

// showLaunch answers with the command that starts a new member, and whether it needs certificate files.
func (c *Console) showLaunch(_ http.ResponseWriter, r *http.Request, n *session) (any, error) {
	var asked struct {
		Name     string
		PeerURLs []string
	}
	if err := c.decodeBody(r, &asked); err != nil {
		return nil, err
	}
	command, files, err := c.config.Launch(r.Context(), asked.Name, asked.PeerURLs, c.sessionInfo(r, n).Root)
	return map[string]any{"command": command, "files": files}, err
}

// repair makes a member in quarantine, whose state is wrong, fetch it from the others. Only root may ask for it.
func (c *Console) repair(_ http.ResponseWriter, r *http.Request, n *session) (any, error) {
	var asked struct{ ID string }
	if err := c.decodeBody(r, &asked); err != nil {
		return nil, err
	}
	id, err := strconv.ParseUint(asked.ID, 16, 64)
	if err != nil {
		return nil, &httpError{http.StatusBadRequest, "The member ID is invalid."}
	}
	if !n.editing.Load() {
		return nil, errReadOnly
	}
	if err := c.config.Server.Access.AllowAdmin(r.Context()); err != nil {
		return nil, err
	}
	err = c.config.Repair(r.Context(), id)
	c.cache.clear()
	if err != nil {
		return nil, &httpError{http.StatusConflict, err.Error()}
	}
	return struct{}{}, nil
}
