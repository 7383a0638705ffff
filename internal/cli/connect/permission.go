package connect

import (
	"fmt"
	"slices"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"

	"holdfast/internal/holdfastpb"
)

// permission is the right to read or write keys. key and end are as in a RangeRequest.
type permission struct{ verb, key, end string }

// rangeRequest is a request, or a comparison, with a range of keys.
type rangeRequest interface {
	GetKey() []byte
	GetRangeEnd() []byte
}

// permissionsFor returns the permissions for the keys that a request names.
func permissionsFor(request any) (needed []permission) {
	switch r := request.(type) {
	case *pb.PutRequest:
		return writePermissions(r.Key, nil, r.PrevKv)
	case *pb.DeleteRangeRequest:
		return writePermissions(r.Key, r.RangeEnd, r.PrevKv)
	case *pb.WatchRequest:
		return permissionsFor(r.GetCreateRequest())
	case *pb.TxnRequest:
		for _, op := range slices.Concat(r.Success, r.Failure) {
			needed = append(needed, permissionsFor(requestOf(op))...)
		}
		for _, compare := range r.Compare {
			needed = append(needed, permissionsFor(compare)...)
		}
	case *holdfastpb.CanRequest: // it is denied for its user, not for its keys
	case rangeRequest:
		return []permission{{"read", string(r.GetKey()), string(r.GetRangeEnd())}}
	}
	return needed
}

func writePermissions(key, end []byte, readsPrevious bool) []permission {
	needed := []permission{{"write", string(key), string(end)}}
	if readsPrevious {
		needed = append(needed, permission{"read", string(key), string(end)})
	}
	return needed
}

func requestOf(op *pb.RequestOp) any {
	switch r := op.Request.(type) {
	case *pb.RequestOp_RequestRange:
		return r.RequestRange
	case *pb.RequestOp_RequestPut:
		return r.RequestPut
	case *pb.RequestOp_RequestDeleteRange:
		return r.RequestDeleteRange
	case *pb.RequestOp_RequestTxn:
		return r.RequestTxn
	}
	return nil
}

func (p permission) String() string {
	words, _, _ := p.describe()
	return p.verb + " " + words
}

// describe returns the keys in words, and as the arguments and flags that KeyRange reads.
func (p permission) describe() (words string, args, flags []string) {
	switch {
	case p.end == "":
		return fmt.Sprintf("the key %q", p.key), []string{p.key}, nil
	case p.end == "\x00" && p.key <= "\x00":
		return "all keys", []string{""}, []string{"--prefix"}
	case p.end == "\x00":
		return fmt.Sprintf("all keys from %q on", p.key), []string{p.key}, []string{"--from-key"}
	case p.end == clientv3.GetPrefixRangeEnd(p.key):
		return fmt.Sprintf("all keys that begin with %q", p.key), []string{p.key}, []string{"--prefix"}
	}
	return fmt.Sprintf("all keys from %q up to %q", p.key, p.end), []string{p.key, p.end}, nil
}
