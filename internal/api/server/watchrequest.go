package server

import (
	"bytes"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/encoding/protowire"

	"holdfast/internal/state/command"
)

// readCreate decodes a WatchRequest into r if the request creates a watcher with the usual fields,
// and reports whether it did. It allocates nothing. The protobuf library allocates more for each
// request than a watcher takes, which matters when thousands of watchers are created. The library
// decodes all other requests, such as those with filters. The keys of r may alias b.
func readCreate(b []byte, r *pb.WatchCreateRequest) bool {
	const createRequest = 1
	number, kind, n := protowire.ConsumeTag(b)
	if n < 0 || number != createRequest || kind != protowire.BytesType {
		return false
	}
	fields, n2 := protowire.ConsumeBytes(b[n:])
	if n2 < 0 || n+n2 != len(b) {
		return false
	}
	usual := true
	err := command.EachField(fields, func(field protowire.Number, v uint64, bytes []byte) {
		usual = usual && (bytes != nil) == (field <= 2) // fields 1 and 2 must be bytes, the others numbers
		switch field {
		case 1:
			r.Key = bytes
		case 2:
			r.RangeEnd = bytes
		case 3:
			r.StartRevision = int64(v)
		case 4:
			r.ProgressNotify = v != 0
		case 6:
			r.PrevKv = v != 0
		case 7:
			r.WatchId = int64(v)
		case 8:
			r.Fragment = v != 0
		default:
			usual = false
		}
	})
	if err != nil || !usual {
		return false
	}
	// Watchers live long, so their keys must not keep a much larger request in memory.
	if len(b) > 2*(len(r.Key)+len(r.RangeEnd))+32 {
		r.Key, r.RangeEnd = bytes.Clone(r.Key), bytes.Clone(r.RangeEnd)
	}
	return true
}
