package client

import (
	"bytes"
	"context"

	"go.etcd.io/etcd/api/v3/mvccpb"
	clientv3 "go.etcd.io/etcd/client/v3"
)

// pager reads a range of keys in order, page by page, all at one revision.
type pager struct {
	client       *clientv3.Client
	key, end     []byte // as in a RangeRequest; key advances with each page
	revision     int64  // 0 selects the revision of the first page
	limit        int64  // keys per page
	serializable bool
	page         []*mvccpb.KeyValue
	done         bool
}

// peek returns the next key without consuming it, or nil at the end.
func (p *pager) peek(ctx context.Context) (*mvccpb.KeyValue, error) {
	if len(p.page) == 0 && !p.done {
		r, err := p.client.Get(ctx, string(p.key), clientv3.WithRange(string(p.end)), clientv3.WithLimit(p.limit), clientv3.WithRev(p.revision),
			OptionIf(p.serializable, clientv3.WithSerializable()))
		if err != nil {
			return nil, err
		}
		if p.revision == 0 {
			p.revision = r.Header.Revision
		}
		if p.page, p.done = r.Kvs, !r.More; len(p.page) > 0 {
			p.key = append(bytes.Clone(p.page[len(p.page)-1].Key), 0)
		}
	}
	if len(p.page) == 0 {
		return nil, nil
	}
	return p.page[0], nil
}

// skip consumes the key that peek has returned.
func (p *pager) skip() { p.page = p.page[1:] }
