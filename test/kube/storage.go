package kube

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"go.uber.org/zap"
	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"go.etcd.io/etcd/api/v3/mvccpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/kubernetes"
)

// dial opens a client with the settings of kube-apiserver, except for shorter pauses between
// connection attempts.
func dial(endpoint string) (*kubernetes.Client, error) {
	return kubernetes.New(clientv3.Config{
		Endpoints:            []string{endpoint},
		DialTimeout:          20 * time.Second,
		DialKeepAliveTime:    30 * time.Second,
		DialKeepAliveTimeout: 10 * time.Second,
		Logger:               zap.NewNop(),
		DialOptions: []grpc.DialOption{grpc.WithConnectParams(grpc.ConnectParams{
			Backoff:           backoff.Config{BaseDelay: 20 * time.Millisecond, Multiplier: 1.5, MaxDelay: 200 * time.Millisecond},
			MinConnectTimeout: time.Second,
		})},
	})
}

// A Storage is a resource of one apiserver. It has its own client, and thus its own connection.
type Storage struct {
	client *kubernetes.Client
	prefix string  // ends with a slash
	leases *leases // nil if the objects have no leases
	ledger *Ledger

	release Release
	cache   *Cache // set by NewCache; Release138 needs it
}

// Errors of writes, as in kube-apiserver.
var (
	errExists   = errors.New("the object exists already")
	errNotFound = errors.New("the object does not exist")
)

func (s *Storage) lease(ctx context.Context) (clientv3.LeaseID, error) {
	if s.leases == nil {
		return 0, nil
	}
	return s.leases.get(ctx)
}

// Create creates an object that must not exist.
func (s *Storage) Create(ctx context.Context, key, value string) error {
	lease, err := s.lease(ctx)
	if err != nil {
		return err
	}
	w := s.ledger.intend(key, value, s.leases)
	resp, err := s.client.Kubernetes.OptimisticPut(ctx, key, []byte(value), 0, kubernetes.PutOptions{LeaseID: lease})
	s.ledger.settle(w, resp.Succeeded, resp.Revision, err)
	if err == nil && !resp.Succeeded {
		return errExists
	}
	return err
}

// Get returns the current row of a key, or nil.
func (s *Storage) Get(ctx context.Context, key string) (*mvccpb.KeyValue, error) {
	if s.release == Release137 {
		resp, err := s.client.Kubernetes.Get(ctx, key, kubernetes.GetOptions{})
		return resp.KV, err
	}
	revision, err := s.CurrentRevision(ctx)
	if err == nil {
		err = s.cache.Wait(ctx, revision)
	}
	return s.cache.Row(key), err
}

// Update changes an object. row may be outdated. If it is nil, Update reads the object first.
func (s *Storage) Update(ctx context.Context, key string, row *mvccpb.KeyValue, value func(attempt int) string) error {
	lease, err := s.lease(ctx)
	if err != nil {
		return err
	}
	if row == nil {
		if row, err = s.Get(ctx, key); err != nil {
			return err
		}
	}
	for attempt := 0; row != nil; attempt++ {
		v := value(attempt)
		w := s.ledger.intend(key, v, s.leases)
		resp, err := s.client.Kubernetes.OptimisticPut(ctx, key, []byte(v), row.ModRevision, kubernetes.PutOptions{GetOnFailure: s.release == Release137, LeaseID: lease})
		s.ledger.settle(w, resp.Succeeded, resp.Revision, err)
		if err != nil || resp.Succeeded {
			return err
		}
		if row, err = s.afterRefusal(ctx, row, resp.KV, resp.Revision); err != nil {
			return err
		}
	}
	return errNotFound
}

// Delete deletes an object. row may be outdated.
func (s *Storage) Delete(ctx context.Context, key string, row *mvccpb.KeyValue) error {
	for row != nil {
		w := s.ledger.intendDelete(key)
		resp, err := s.client.Kubernetes.OptimisticDelete(ctx, key, row.ModRevision, kubernetes.DeleteOptions{GetOnFailure: s.release == Release137})
		s.ledger.settle(w, resp.Succeeded, resp.Revision, err)
		if err != nil || resp.Succeeded {
			return err
		}
		if row, err = s.afterRefusal(ctx, row, resp.KV, resp.Revision); err != nil {
			return err
		}
	}
	return errNotFound
}

// afterRefusal returns the row for the next attempt, after a write that expected row was refused at a
// revision. got is the row in the refusal.
func (s *Storage) afterRefusal(ctx context.Context, row, got *mvccpb.KeyValue, revision int64) (*mvccpb.KeyValue, error) {
	if s.release == Release138 {
		if err := s.cache.Wait(ctx, revision); err != nil {
			return nil, err
		}
		got = s.cache.Row(string(row.Key))
		revision = s.cache.Revision()
	}
	return got, newer(row, got, revision)
}

// A violation is an error that describes a fault of the server, in contrast to a refusal or a failed
// connection.
type violation struct{ message string }

func (b *violation) Error() string { return b.message }

func violationf(format string, args ...any) error { return &violation{fmt.Sprintf(format, args...)} }

// newer checks K4: a refusal must return a later row than the expected one, and a revision that
// includes it.
func newer(row, got *mvccpb.KeyValue, revision int64) error {
	switch {
	case got == nil:
		return nil
	case string(got.Key) != string(row.Key):
		return violationf("a write of %q was refused with a row of %q", row.Key, got.Key)
	case got.ModRevision <= row.ModRevision:
		return violationf("a write of %q at %d was refused with a row of %d", row.Key, row.ModRevision, got.ModRevision)
	case got.ModRevision > revision:
		return violationf("a write of %q was refused at revision %d with a row of %d", row.Key, revision, got.ModRevision)
	}
	return nil
}

// CurrentRevision requests the revision of the store, which is the first step of a consistent read.
// It reads a key that does not exist, and checks K7.
func (s *Storage) CurrentRevision(ctx context.Context) (int64, error) {
	latest := s.ledger.latest()
	resp, err := s.client.Kubernetes.Get(ctx, strings.TrimSuffix(s.prefix, "/"), kubernetes.GetOptions{})
	if err == nil && resp.Revision < latest {
		err = violationf("%s: the store is at revision %d after a write was acknowledged at %d", s.prefix, resp.Revision, latest)
	}
	return resp.Revision, err
}

// A List has the listed rows and their revision.
type List struct {
	Rows     []*mvccpb.KeyValue
	Revision int64
}

// Pages lists the resource in pages, at a revision or at the current one if it is 0. length is the
// length of the first page, and doubles for each further one. All pages have the revision of the
// first.
func (s *Storage) Pages(ctx context.Context, revision, length int64) (List, error) {
	list := List{Revision: revision}
	next := ""
	for {
		page, err := s.client.Kubernetes.List(ctx, s.prefix, kubernetes.ListOptions{Revision: list.Revision, Limit: length, Continue: next})
		if err != nil {
			return list, err
		}
		if list.Revision == 0 {
			list.Revision = page.Revision
		}
		if page.Revision < list.Revision {
			return list, violationf("a page of revision %d was given at revision %d", list.Revision, page.Revision)
		}
		if int64(len(page.Kvs)) > length {
			return list, violationf("a page of %d has %d rows", length, len(page.Kvs))
		}
		list.Rows = append(list.Rows, page.Kvs...)
		if int64(len(page.Kvs)) >= page.Count {
			return list, nil
		}
		if len(page.Kvs) == 0 {
			return list, violationf("a page of %d rows is empty and there are %d", length, page.Count)
		}
		next = string(page.Kvs[len(page.Kvs)-1].Key) + "\x00"
		length = min(2*length, 10_000)
	}
}

// Stream lists the resource with RangeStream, at a revision or at the current one if it is 0. If
// the server does not support RangeStream, it uses pages.
func (s *Storage) Stream(ctx context.Context, revision int64) (list List, streamed bool, err error) {
	chunks, err := s.client.GetStream(ctx, s.prefix, clientv3.WithPrefix(), clientv3.WithRev(revision))
	if err == nil {
		var resp *clientv3.GetResponse
		if resp, err = clientv3.GetStreamToGetResponse(chunks); err == nil {
			if resp.Count != int64(len(resp.Kvs)) || resp.More {
				return list, true, violationf("a stream of %d rows says count %d, more %v", len(resp.Kvs), resp.Count, resp.More)
			}
			list = List{resp.Kvs, resp.Header.Revision}
			if revision != 0 {
				list.Revision = revision
			}
			return list, true, nil
		}
	}
	if status.Code(err) != codes.Unimplemented {
		return list, true, err
	}
	list, err = s.Pages(ctx, revision, 500)
	return list, false, err
}
