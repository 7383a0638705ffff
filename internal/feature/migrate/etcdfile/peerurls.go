package etcdfile

import (
	"bytes"
	"encoding/json"
	"fmt"
	"math"
	"net/url"
	"strconv"

	bolt "go.etcd.io/bbolt"
	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"
)

// PeerURLs returns the peer URLs of the member that has written the log in logDir and this backend.
// It returns none if neither has a record of the member.
func (f *File) PeerURLs(logDir string) (urls []url.URL, err error) {
	r := logReader{after: math.MaxUint64}
	if err := r.readAll(logDir); err != nil {
		return nil, err
	}
	var record []byte
	for _, e := range r.earlier { // after a restore by etcd 3.4, only the log has the record
		var c raftpb.ConfChange
		if e.GetType() == raftpb.EntryConfChange && proto.Unmarshal(e.GetData(), &c) == nil && c.GetNodeId() == r.self {
			record = c.GetContext()
		}
	}
	err = f.view(func(tx *bolt.Tx) error {
		if stored := get(tx, bucketMembers, strconv.AppendUint(nil, r.self, 16)); stored != nil {
			record = bytes.Clone(stored)
		}
		return nil
	})
	if err != nil || len(record) == 0 {
		return nil, err
	}
	var m struct{ PeerURLs []string }
	if err := json.Unmarshal(record, &m); err != nil {
		return nil, fmt.Errorf("the record of etcd's member %x: %w", r.self, err)
	}
	for _, text := range m.PeerURLs {
		u, err := url.Parse(text)
		if err != nil {
			return nil, fmt.Errorf("the record of etcd's member %x: %w", r.self, err)
		}
		urls = append(urls, *u)
	}
	return urls, nil
}
