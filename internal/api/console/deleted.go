package console

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/encoding/protojson"

	"holdfast/internal/holdfastpb"
)

// searchTime is how long one request looks for deleted keys. The page then offers to go on.
const searchTime = 5 * time.Second

// showDeleted answers a request for versions with the newest deletions of keys that are still gone.
func (c *Console) showDeleted(_ http.ResponseWriter, r *http.Request, n *session) (any, error) {
	var body json.RawMessage
	if err := c.decodeBody(r, &body); err != nil {
		return nil, err
	}
	asked := &holdfastpb.VersionsRequest{}
	if err := protojson.Unmarshal(body, asked); err != nil || asked.Limit < 1 || asked.Limit > 1000 || asked.Values {
		return nil, &httpError{http.StatusBadRequest, "The request must ask for 1 to 1000 versions, without their values."}
	}
	if !n.acquireCallSlot(r.Context()) {
		return nil, errBusy
	}
	defer n.releaseCallSlot()
	found, err := c.findDeleted(r.Context(), asked)
	if err == nil {
		body, err = protojson.Marshal(found)
	}
	return body, err
}

// findDeleted searches the history, newest first, for deletions of keys that are still gone. It stops at asked.Limit of
// them, or after searchTime. If More is set, the last version of the result is the position after which the search goes
// on, and need not be a deletion.
func (c *Console) findDeleted(ctx context.Context, asked *holdfastpb.VersionsRequest) (*holdfastpb.VersionsResponse, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	found, wanted, end := &holdfastpb.VersionsResponse{More: true}, int(asked.Limit), time.Now().Add(searchTime)
	seen := map[string]bool{} // deleted keys that were examined
	for asked.Limit = 10000; found.More; {
		if asked.Revision != 0 && time.Now().After(end) {
			found.Versions = append(found.Versions, &holdfastpb.Version{Key: asked.After, Revision: asked.Revision})
			break
		}
		stream, err := holdfastpb.NewHistoryClient(c.config.Conn).Versions(ctx, asked)
		for err == nil {
			var part *holdfastpb.VersionsResponse
			if part, err = stream.Recv(); err != nil {
				break
			}
			for _, v := range part.Versions {
				if asked.Revision, asked.After = v.Revision, v.Key; !v.Deleted || seen[string(v.Key)] {
					continue
				}
				seen[string(v.Key)] = true
				now, err := pb.NewKVClient(c.config.Conn).Range(ctx, &pb.RangeRequest{Key: v.Key, CountOnly: true, Serializable: true})
				if err != nil {
					return nil, err
				}
				if now.Count == 0 {
					found.Versions = append(found.Versions, v)
				}
				if len(found.Versions) == wanted {
					found.More = true
					return found, nil
				}
			}
			found.More, found.First, found.Missing = part.More, part.First, part.Missing
		}
		if !errors.Is(err, io.EOF) {
			return nil, err
		}
	}
	return found, nil
}
