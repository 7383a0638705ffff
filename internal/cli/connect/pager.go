package connect

import (
	"bytes"
	"cmp"
	"context"
	"time"

	"go.etcd.io/etcd/api/v3/mvccpb"
	clientv3 "go.etcd.io/etcd/client/v3"
)

// Pager reads a range of keys in order, page by page, all at one revision.
type Pager struct {
	Client       *clientv3.Client
	Key, End     []byte        // as in a RangeRequest; key advances with each page
	Revision     int64         // 0 selects the revision of the first page
	Limit        int64         // keys per page
	MaxLimit     int64         // if set, Limit adapts to the size of the values, up to this
	Timeout      time.Duration // of one page; 0 means none
	Serializable bool
	page         []*mvccpb.KeyValue
	done         bool
}

// Peek returns the next key without consuming it, or nil at the end.
func (p *Pager) Peek(ctx context.Context) (*mvccpb.KeyValue, error) {
	if len(p.page) == 0 && !p.done {
		if p.Timeout > 0 {
			var cancel context.CancelFunc
			ctx, cancel = context.WithTimeout(ctx, p.Timeout)
			defer cancel()
		}
		r, err := p.Client.Get(ctx, string(p.Key), clientv3.WithRange(string(p.End)), clientv3.WithLimit(p.Limit), clientv3.WithRev(p.Revision),
			OptionIf(p.Serializable, clientv3.WithSerializable()))
		if err != nil {
			return nil, err
		}
		p.Revision = cmp.Or(p.Revision, r.Header.GetRevision())
		if p.page, p.done = r.Kvs, !r.More; len(p.page) > 0 {
			p.Key = append(bytes.Clone(p.page[len(p.page)-1].Key), 0)
			p.adaptLimit()
		}
	}
	if len(p.page) == 0 {
		return nil, nil
	}
	return p.page[0], nil
}

// pageBytes is the size at which a page with MaxLimit aims. A member counts the rest of the range for each page, so
// small pages are slow.
const pageBytes = 2 << 20

// adaptLimit sizes the next page by the values of this one.
func (p *Pager) adaptLimit() {
	if p.MaxLimit == 0 {
		return
	}
	var size int64
	for _, kv := range p.page {
		size += int64(len(kv.Key) + len(kv.Value))
	}
	p.Limit = min(1+int64(len(p.page))*pageBytes/size, 2*p.Limit, p.MaxLimit)
}

// Skip consumes the key that Peek has returned.
func (p *Pager) Skip() { p.page = p.page[1:] }
