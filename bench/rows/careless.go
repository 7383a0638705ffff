package rows

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/mem"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"holdfast/bench/load"
	"holdfast/bench/wire"
	"holdfast/internal/testkit/launch"
)

// carelessScale is the size of the careless loads.
type carelessScale struct {
	Keys     int           `json:"keys"`        // of a single delete or revocation
	Bytes    int           `json:"bytes"`       // of a list
	Guessers int           `json:"guessers"`    // clients with a wrong password
	Lasting  time.Duration `json:"nanoseconds"` // of a load that is not a single request
}

// A careless load is something that a client does without regard for others. The server may refuse it.
type careless struct {
	name    string
	ours    bool // it needs Holdfast's own API
	login   bool // prepare enables authentication
	prepare func(c *carelessClient, ctx context.Context) error
	run     func(c *carelessClient, ctx context.Context) error
}

// carelessLoads run in this order on one server. Later loads use the keys of earlier ones.
var carelessLoads = []careless{
	{name: "a huge delete", prepare: (*carelessClient).fillMany, run: (*carelessClient).hugeDelete},
	{name: "a huge revocation", prepare: (*carelessClient).fillLeased, run: (*carelessClient).hugeRevocation},
	{name: "unread lists", prepare: (*carelessClient).fillLarge, run: (*carelessClient).unreadLists},
	{name: "unread pages", ours: true, run: (*carelessClient).unreadPages},
	{name: "many lists", run: (*carelessClient).manyLists},
	{name: "JSON lists", run: (*carelessClient).jsonLists},
	{name: "large JSON bodies", run: (*carelessClient).jsonBodies},
	{name: "wrong passwords", login: true, prepare: (*carelessClient).enableAuth, run: (*carelessClient).wrongPasswords},
}

const (
	manyPrefix    = "/careless/many/"
	largePrefix   = "/careless/large/"
	largeKeys     = 1000
	carelessLease = 0x1e55
)

// A carelessClient runs the careless loads against a server.
type carelessClient struct {
	carelessScale
	v    *launch.Member
	conn *grpc.ClientConn
}

// fill puts keys in transactions of up to a megabyte.
func (c *carelessClient) fill(ctx context.Context, keys int, put func(i int) *pb.PutRequest) error {
	each := min(128, max(1, 1_000_000/proto.Size(put(0))))
	var next atomic.Int64
	return together(4, func(int) error {
		for {
			from := int(next.Add(int64(each))) - each
			if from >= keys {
				return nil
			}
			txn := &pb.TxnRequest{}
			for i := from; i < min(from+each, keys); i++ {
				txn.Success = append(txn.Success, &pb.RequestOp{Request: &pb.RequestOp_RequestPut{RequestPut: put(i)}})
			}
			if _, err := pb.NewKVClient(c.conn).Txn(ctx, txn); err != nil {
				return err
			}
		}
	})
}

func together(clients int, do func(i int) error) error {
	errs := make([]error, clients)
	var running sync.WaitGroup
	for i := range errs {
		running.Go(func() { errs[i] = do(i) })
	}
	running.Wait()
	return errors.Join(errs...)
}

func (c *carelessClient) fillMany(ctx context.Context) error { return c.fillSmall(ctx, 0) }

func (c *carelessClient) fillLeased(ctx context.Context) error {
	if _, err := pb.NewLeaseClient(c.conn).LeaseGrant(ctx, &pb.LeaseGrantRequest{ID: carelessLease, TTL: longTTL}); err != nil {
		return err
	}
	return c.fillSmall(ctx, carelessLease)
}

func (c *carelessClient) fillSmall(ctx context.Context, lease int64) error {
	return c.fill(ctx, c.Keys, func(i int) *pb.PutRequest {
		return &pb.PutRequest{Key: fmt.Appendf(nil, "%s%09d", manyPrefix, i), Value: []byte("v"), Lease: lease}
	})
}

// fillLarge writes the keys of the large list. Half of its bytes are in the keys, so a page of names is large too.
func (c *carelessClient) fillLarge(ctx context.Context) error {
	half := c.Bytes / largeKeys / 2
	return c.fill(ctx, largeKeys, func(i int) *pb.PutRequest {
		return &pb.PutRequest{Key: fmt.Appendf(nil, "%s%04d%x", largePrefix, i, load.Noise[i:i+half/2]),
			Value: load.Noise[i*100 : i*100+half]}
	})
}

func (c *carelessClient) enableAuth(ctx context.Context) error {
	return enableAuth(ctx, pb.NewAuthClient(c.conn))
}

func (c *carelessClient) hugeDelete(ctx context.Context) error {
	r := prefixRange(manyPrefix)
	_, err := pb.NewKVClient(c.conn).DeleteRange(ctx, &pb.DeleteRangeRequest{Key: r.Key, RangeEnd: r.RangeEnd})
	return c.untilDeleted(ctx, err)
}

func (c *carelessClient) hugeRevocation(ctx context.Context) error {
	_, err := pb.NewLeaseClient(c.conn).LeaseRevoke(ctx, &pb.LeaseRevokeRequest{ID: carelessLease})
	return c.untilDeleted(ctx, err)
}

// untilDeleted waits until the keys are gone. The request may have ended with a timeout before.
func (c *carelessClient) untilDeleted(ctx context.Context, answer error) error {
	r := prefixRange(manyPrefix)
	r.CountOnly = true
	for deadline := time.Now().Add(expiryTimeout); ctx.Err() == nil && time.Now().Before(deadline); time.Sleep(carefulStep) {
		if a, err := pb.NewKVClient(c.conn).Range(ctx, r); err == nil && a.Count == 0 {
			return nil
		}
	}
	return errors.Join(errors.New("the keys are not deleted"), answer)
}

// largeList returns a request for the large list. Requests differ by i, so that they share no answer.
func largeList(i int) *pb.RangeRequest {
	r := prefixRange(largePrefix)
	r.Limit = int64(largeKeys + i)
	return r
}

func (c *carelessClient) unreadLists(ctx context.Context) error {
	return c.unread(ctx, 3, "/etcdserverpb.KV/Range", func(i int) ([]byte, error) { return proto.Marshal(largeList(i)) })
}

func (c *carelessClient) unreadPages(ctx context.Context) error {
	const fieldPrefix, fieldLimit = 1, 4
	request := protowire.AppendString(protowire.AppendTag(nil, fieldPrefix, protowire.BytesType), largePrefix)
	request = protowire.AppendVarint(protowire.AppendTag(request, fieldLimit, protowire.VarintType), largeKeys)
	return c.unread(ctx, 8, "/holdfast.v1.Browse/Level", func(int) ([]byte, error) { return request, nil })
}

// unread begins calls and reads nothing of their answers, like clients that are suspended.
func (c *carelessClient) unread(ctx context.Context, clients int, method string, request func(i int) ([]byte, error)) error {
	ctx, cancel := context.WithTimeout(ctx, c.Lasting)
	defer cancel()
	return together(clients, func(i int) error {
		// With a static window, gRPC accepts only that much before the application reads.
		conn, err := grpc.NewClient("passthrough:///"+c.v.Client,
			grpc.WithTransportCredentials(insecure.NewCredentials()), grpc.WithStaticStreamWindowSize(64<<10))
		if err != nil {
			return err
		}
		defer conn.Close()
		// The call has no deadline, so the server cannot know when the client gives up.
		stream, err := conn.NewStream(context.WithoutCancel(ctx), &grpc.StreamDesc{ServerStreams: true}, method,
			grpc.ForceCodecV2(wire.RawCodec{}))
		if err != nil {
			return err
		}
		message, err := request(i)
		if err == nil {
			err = stream.SendMsg(message)
		}
		<-ctx.Done()
		return err
	})
}

// repeat lets clients repeat a request, at least once each, until the time is over. do returns whether the server has
// answered, be it with a refusal. It is an error if no request was answered.
func (c *carelessClient) repeat(ctx context.Context, clients int, do func(ctx context.Context, i int) (answered bool, err error)) error {
	ctx, cancel := context.WithTimeout(ctx, c.Lasting+load.StartTimeout)
	defer cancel()
	end := time.Now().Add(c.Lasting)
	var some atomic.Bool
	err := together(clients, func(i int) (err error) {
		for more := true; more; more = ctx.Err() == nil && time.Now().Before(end) {
			var answered bool
			if answered, err = do(ctx, i); answered {
				some.Store(true)
			}
			if err != nil {
				time.Sleep(10 * time.Millisecond)
			}
		}
		return err
	})
	if some.Load() {
		return nil
	}
	return errors.Join(errors.New("no request was answered"), err)
}

// discardCodec drops answers, so that the generator needs little processor time.
type discardCodec struct{ wire.RawCodec }

func (discardCodec) Unmarshal(mem.BufferSlice, any) error { return nil }

func (c *carelessClient) manyLists(ctx context.Context) error {
	return c.repeat(ctx, 30, func(ctx context.Context, i int) (bool, error) {
		request, err := proto.Marshal(largeList(i))
		if err == nil {
			err = c.conn.Invoke(ctx, "/etcdserverpb.KV/Range", request, nil, grpc.ForceCodecV2(discardCodec{}))
		}
		return err == nil, err
	})
}

func (c *carelessClient) jsonLists(ctx context.Context) error {
	return c.repeat(ctx, 8, func(ctx context.Context, i int) (bool, error) {
		r := largeList(i)
		body, err := json.Marshal(map[string]any{"key": r.Key, "range_end": r.RangeEnd, "limit": r.Limit})
		if err != nil {
			return false, err
		}
		return c.post(ctx, "/v3/kv/range", body)
	})
}

// jsonBodies sends transactions of 2.6 MB that consist of empty operations, which are much larger when decoded.
func (c *carelessClient) jsonBodies(ctx context.Context) error {
	body := []byte(`{"success":[` + strings.Repeat("{},", min(c.Bytes, 2_600_000)/3) + "{}]}")
	return c.repeat(ctx, 8, func(ctx context.Context, _ int) (bool, error) { return c.post(ctx, "/v3/kv/txn", body) })
}

func (c *carelessClient) post(ctx context.Context, path string, body []byte) (answered bool, err error) {
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, c.v.ClientURL()+path, bytes.NewReader(body))
	if err != nil {
		return false, err
	}
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		return false, err
	}
	defer response.Body.Close()
	if _, err = io.Copy(io.Discard, response.Body); err == nil && response.StatusCode != http.StatusOK {
		err = errors.New(response.Status)
	}
	return response.StatusCode != http.StatusNotFound, err
}

// wrongPasswords does not wait for the logins that are queued at the end, because each of them costs a password hash.
func (c *carelessClient) wrongPasswords(ctx context.Context) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	end := time.Now().Add(c.Lasting)
	return c.repeat(ctx, c.Guessers, func(ctx context.Context, _ int) (bool, error) {
		_, err := pb.NewAuthClient(c.conn).Authenticate(ctx, &pb.AuthenticateRequest{Name: "user", Password: "wrong"})
		answered := ctx.Err() == nil
		if time.Now().After(end) {
			cancel()
		}
		return answered, err
	})
}
