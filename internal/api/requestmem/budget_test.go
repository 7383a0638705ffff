package requestmem

import (
	"bytes"
	"errors"
	"math/rand/v2"
	"net/netip"
	"runtime"
	"strings"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"holdfast/internal/holdfastpb"
	"holdfast/internal/state/command"
)

// R1 and R2 hold for random claims, and closed claims leave nothing behind.
func TestBudget(t *testing.T) {
	const most = 8 << 20
	b := NewBudget(most)
	r := rand.New(rand.NewPCG(1, 2))
	held := map[*Claim]int64{}
	for range 20_000 {
		from := netip.AddrFrom4([4]byte{192, 0, 2, byte(r.IntN(3))})
		size := 1 + r.Int64N([]int64{TinyBytes, smallBytes, smallBytes, most}[r.IntN(4)])
		connection := r.Uint64N(100)
		all, own, ofConnection, limit := size, size, size, int64(most)
		for c, n := range held {
			if r.IntN(600) == 0 {
				c.Close()
				c.Add(1) // a late reader
				delete(held, c)
				continue
			}
			if all += n; c.from == from {
				own += n
			}
			if c.connection == connection {
				ofConnection += n
			}
		}
		if size <= smallBytes {
			limit += minReserve
		}
		var kept int64 // for light connections
		if ofConnection > limit/32 {
			kept = limit / 16
		}
		var want error
		switch {
		case size > most/4*3:
			want = ErrTooLarge
		case size > TinyBytes && (all > limit-kept || own > limit/16*13-kept):
			want = ErrTooMany
		}
		c := b.Claim(from, connection)
		if err := c.Grow(size); !errors.Is(err, want) {
			t.Fatalf("%d bytes, which make %d of the address and %d of all: %v, want %v", size, own, all, err, want)
		} else if err == nil {
			held[c] = size
		}
	}
	for c := range held {
		c.Close()
	}
	if b.Used() != 0 || len(b.byAddress)+len(b.byConnection) != 0 {
		t.Errorf("%d bytes of %d addresses are left", b.Used(), len(b.byAddress))
	}
}

// kept returns the memory of the heap and the stacks that the result of decode keeps.
func kept(decode func() any) int64 {
	used := func() int64 {
		var m runtime.MemStats
		runtime.ReadMemStats(&m)
		return int64(m.HeapAlloc + m.StackInuse)
	}
	runtime.GC()
	before := used()
	v := decode()
	runtime.GC()
	defer runtime.KeepAlive(v)
	return used() - before
}

// The estimates cover what the decoders make of the requests that grow most.
func TestEstimates(t *testing.T) {
	const n = 50_000
	field := func(number protowire.Number, b []byte) []byte {
		return protowire.AppendBytes(protowire.AppendTag(nil, number, protowire.BytesType), b)
	}
	for name, x := range map[string]struct {
		m    proto.Message
		wire []byte
		text string
	}{
		"compares": {&pb.TxnRequest{}, bytes.Repeat(field(1, nil), n), `{"compare":[` + strings.Repeat(`{},`, n) + `{}]}`},
		"ranges":   {&pb.TxnRequest{}, bytes.Repeat(field(2, field(1, nil)), n), `{"success":[` + strings.Repeat(`{"request_range":{}},`, n) + `{}]}`},
		"URLs":     {&pb.MemberAddRequest{}, bytes.Repeat(field(1, nil), n), `{"peerURLs":[` + strings.Repeat(`"",`, n) + `""]}`},
		"steps":    {&holdfastpb.ChangeRequest{}, bytes.Repeat(field(1, nil), n), `{"steps":[` + strings.Repeat(`{},`, n) + `{}]}`},
		"filters":  {&pb.WatchRequest{}, field(1, field(5, make([]byte, n))), `{"create_request":{"filters":[` + strings.Repeat(`0,`, n) + `0]}}`},
		"nesting":  {&pb.TxnRequest{}, nil, strings.Repeat(`{"success":[{"request_txn":`, 3000) + `{}` + strings.Repeat(`}]}`, 3000)},
	} {
		check := func(decoder string, estimate int64, decode func(proto.Message) (any, error)) {
			took := kept(func() any {
				v, err := decode(proto.Clone(x.m))
				if err != nil {
					t.Fatalf("%s, %s: %v", name, decoder, err)
				}
				return v
			})
			if took > estimate {
				t.Errorf("%s, %s: it takes %d bytes, and the estimate is %d", name, decoder, took, estimate)
			}
		}
		check("JSON", JSONBytes([]byte(x.text)), func(m proto.Message) (any, error) { return m, protojson.Unmarshal([]byte(x.text), m) })
		if x.wire == nil {
			continue
		}
		estimate := ProtoBytes(x.m.ProtoReflect().Descriptor(), x.wire)
		check("protobuf", estimate, func(m proto.Message) (any, error) { return m, proto.Unmarshal(x.wire, m) })
		if _, ok := x.m.(*pb.TxnRequest); ok {
			check("command", estimate, func(proto.Message) (any, error) { txn, _, err := command.DecodeTxn(x.wire); return txn, err })
		}
	}
	value := strings.Repeat(`{,\"\\`, n)
	if got := JSONBytes([]byte(`{"key":"` + value + `"}`)); got != objectBytes {
		t.Errorf("a text counts as %d bytes of objects", got)
	}
	put := field(2, field(2, field(2, bytes.Repeat(field(1, nil), n))))
	if got := ProtoBytes((&pb.TxnRequest{}).ProtoReflect().Descriptor(), put); got != int64(len(put))+2*messageBytes {
		t.Errorf("a put of %d bytes counts as %d", len(put), got)
	}
}

// No bytes make an estimate panic.
func FuzzEstimates(f *testing.F) {
	f.Add([]byte("\x12\x04\x22\x02\x0a\x00"))
	f.Add([]byte(`{"a":[1,"\`))
	f.Fuzz(func(t *testing.T, b []byte) {
		if ProtoBytes((&pb.TxnRequest{}).ProtoReflect().Descriptor(), b) < int64(len(b)) || JSONBytes(b) < 0 {
			t.Error("the estimate is too small")
		}
	})
}
