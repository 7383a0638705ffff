package jsonapi

import (
	"bytes"
	"encoding/json"
	"math/rand/v2"
	"reflect"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"holdfast/internal/holdfastpb"
	"holdfast/internal/testkit/seed"
)

// randomise sets random fields of m, until about left bytes are used.
func randomise(r *rand.Rand, m protoreflect.Message, left *int) {
	value := func(f protoreflect.FieldDescriptor, empty protoreflect.Value) protoreflect.Value {
		*left -= 200
		switch f.Kind() {
		case protoreflect.MessageKind:
			randomise(r, empty.Message(), left)
		case protoreflect.BytesKind:
			b := bytes.Repeat([]byte{byte(r.Int())}, r.IntN(1<<r.IntN(19)))
			*left -= len(b)
			return protoreflect.ValueOfBytes(b)
		case protoreflect.StringKind:
			return protoreflect.ValueOfString(`a: "[b]" }`)
		case protoreflect.BoolKind:
			return protoreflect.ValueOfBool(true)
		case protoreflect.EnumKind:
			return protoreflect.ValueOfEnum(1)
		case protoreflect.Int64Kind:
			return protoreflect.ValueOfInt64(int64(r.Uint64()))
		}
		return empty
	}
	for fields, i := m.Descriptor().Fields(), 0; i < fields.Len(); i++ {
		switch f := fields.Get(i); {
		case r.IntN(4) == 0:
		case f.IsList():
			for list, n := m.Mutable(f).List(), r.IntN(40); n > 0 && *left > 0; n-- {
				list.Append(value(f, list.NewElement()))
			}
		default:
			m.Set(f, value(f, m.NewField(f)))
		}
	}
}

// The transcoder writes the JSON of the protobuf library, and fails for a message that is cut.
func TestTranscode(t *testing.T) {
	seed := seed.Of(t)
	r := rand.New(rand.NewPCG(seed, 0))
	marshal := func(v any) ([]byte, error) {
		return protojson.MarshalOptions{UseProtoNames: true}.Marshal(v.(proto.Message))
	}
	for range 15 {
		for _, m := range []proto.Message{&pb.RangeResponse{}, &pb.TxnResponse{}, &pb.WatchResponse{}, &pb.LeaseTimeToLiveResponse{}, &holdfastpb.LevelResponse{}} {
			randomise(r, m.ProtoReflect(), new(300_000))
			of := m.ProtoReflect().Descriptor()
			encoded, _ := proto.Marshal(m)
			whole, _ := marshal(m)
			var text bytes.Buffer
			var got, want any
			err := transcode(&text, bytes.NewReader(encoded), of, len(encoded), marshal)
			if err == nil {
				err = json.Unmarshal(text.Bytes(), &got)
			}
			if _ = json.Unmarshal(whole, &want); err != nil || !reflect.DeepEqual(got, want) {
				t.Fatalf("seed %d, %s: %v\nhave %.300s\nwant %.300s", seed, of.Name(), err, text.Bytes(), whole)
			}
			if n := len(encoded); n > 0 && transcode(&text, bytes.NewReader(encoded[:r.IntN(n)]), of, n, marshal) == nil {
				t.Fatalf("seed %d, %s: no error for a message that is cut", seed, of.Name())
			}
		}
	}
}
