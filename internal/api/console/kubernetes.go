package console

import (
	"errors"
	"net/http"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"holdfast/internal/lib/kubeobject"
)

// showObject answers with a Kubernetes object as YAML. The request has a key and a revision, or else the value
// itself, which History may have read from the archive.
func (c *Console) showObject(_ http.ResponseWriter, r *http.Request, n *session) (any, error) {
	var asked struct {
		Key, Value       []byte
		Revision         int64 `json:",string"`
		Secrets, Managed bool
	}
	if err := c.decodeBody(r, &asked); err != nil {
		return nil, err
	}
	if asked.Value == nil {
		found, err := c.getKey(r, n, &pb.RangeRequest{Key: asked.Key, Revision: asked.Revision, Serializable: asked.Revision > 0})
		if err != nil {
			return nil, err
		}
		asked.Value = found.Kvs[0].Value
	}
	if !n.acquireCallSlot(r.Context()) {
		return nil, errBusy
	}
	defer n.releaseCallSlot()
	c.decoding.Lock()
	object, err := kubeobject.Decode(asked.Value, kubeobject.Options{ManagedFields: asked.Managed, HideSecrets: !asked.Secrets})
	c.decoding.Unlock()
	switch {
	case errors.Is(err, kubeobject.ErrNoObject):
		return nil, &httpError{http.StatusUnprocessableEntity, "This value is not a Kubernetes object."}
	case err != nil:
		return nil, &httpError{http.StatusUnprocessableEntity, "This value cannot be shown as YAML: " + err.Error() + "."}
	default:
		return map[string]any{"yaml": object.YAML, "secret": object.Secret, "managed": object.Managed}, nil
	}
}
