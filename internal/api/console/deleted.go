package console

import (
	"context"
	"net/http"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"holdfast/internal/feature/audit/undo"
)

const (
	// searchTime is how long one request looks for deleted keys. The page then offers to go on.
	searchTime = 5 * time.Second
	// deletedPage is how many deleted keys one request lists.
	deletedPage = 100
)

// deletedKey is a row of the list. Its fields have the names of those in a holdfastpb.Version.
type deletedKey struct {
	Key         []byte    `json:"key"`
	Revision    int64     `json:"revision,string"`
	Time        int64     `json:"time,string"`
	User        string    `json:"user"`
	Certificate string    `json:"certificate"`
	Address     string    `json:"address"`
	Through     string    `json:"through"`
	Cause       string    `json:"cause"`
	Fate        undo.Fate `json:"fate"`
}

// deletedKeys is a page of the list. If More is set, a request with Revision and After gets the next one.
type deletedKeys struct {
	Versions []deletedKey `json:"versions"`
	More     bool         `json:"more"`
	Revision int64        `json:"revision,string"`
	After    []byte       `json:"after"`
	First    int64        `json:"first,string"`
	Missing  string       `json:"missing"`
}

// showDeleted answers with the newest deletions of keys that are still gone. It leaves out the keys of locks, because
// each release deletes one.
func (c *Console) showDeleted(_ http.ResponseWriter, r *http.Request, n *session) (any, error) {
	var asked struct {
		Key, After []byte
		RangeEnd   []byte `json:"range_end"`
		Revision   int64  `json:",string"`
	}
	if err := c.decodeBody(r, &asked); err != nil {
		return nil, err
	}
	if !n.acquireCallSlot(r.Context()) {
		return nil, errBusy
	}
	defer n.releaseCallSlot()
	search := undo.Search{Conn: c.config.Conn, Key: asked.Key, RangeEnd: asked.RangeEnd,
		Before: asked.Revision, After: asked.After, Deadline: time.Now().Add(searchTime)}
	found := []deletedKey{}
	err := search.Each(r.Context(), func(k undo.Key) error {
		if k.Fate == undo.Lock {
			return nil
		}
		// A search that goes on from an earlier page has not seen the newer changes.
		v := k.Deletion
		if exists, err := c.exists(r.Context(), v.Key); err != nil || exists {
			return err
		}
		found = append(found,
			deletedKey{v.Key, v.Revision, v.Time, v.User, v.Certificate, v.Address, v.Through, v.Cause, k.Fate})
		if len(found) == deletedPage {
			return undo.ErrPause
		}
		return nil
	})
	return deletedKeys{found, search.More, search.Before, search.After, search.First, search.Missing}, err
}

func (c *Console) exists(ctx context.Context, key []byte) (bool, error) {
	now, err := pb.NewKVClient(c.config.Conn).Range(ctx, &pb.RangeRequest{Key: key, CountOnly: true, Serializable: true})
	return now.GetCount() > 0, err
}
