package console

import (
	"errors"
	"net/http"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"holdfast/internal/lib/kubeobject"
)

// showObject answers with a Kubernetes object as YAML. The request has a key and a revision, or else the value
// itself, which History may have read from the archive.
func (c *Console) showObject(w http.ResponseWriter, r *http.Request, n *session) {
	var asked struct {
		Key, Value       []byte
		Revision         int64 `json:",string"`
		Secrets, Managed bool
	}
	if refused := c.decodeBody(r, &asked); refused != nil {
		refused.write(w)
		return
	}
	if asked.Value == nil {
		found, refused := c.getKey(r, n, &pb.RangeRequest{Key: asked.Key, Revision: asked.Revision, Serializable: asked.Revision > 0})
		if refused != nil {
			refused.write(w)
			return
		}
		asked.Value = found.Kvs[0].Value
	}
	leave := n.acquireCallSlot(r.Context())
	if leave == nil {
		errBusy.write(w)
		return
	}
	defer leave()
	c.decoding.Lock()
	object, err := kubeobject.Decode(asked.Value, kubeobject.Options{ManagedFields: asked.Managed, HideSecrets: !asked.Secrets})
	c.decoding.Unlock()
	switch {
	case errors.Is(err, kubeobject.ErrNoObject):
		(&httpError{http.StatusUnprocessableEntity, "This value is not a Kubernetes object."}).write(w)
	case err != nil:
		(&httpError{http.StatusUnprocessableEntity, "This value cannot be shown as YAML: " + err.Error() + "."}).write(w)
	default:
		writeJSON(w, http.StatusOK, map[string]any{"yaml": object.YAML, "secret": object.Secret, "managed": object.Managed})
	}
}
