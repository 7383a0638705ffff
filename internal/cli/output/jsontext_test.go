package output

import (
	"encoding/json"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
)

func TestTextual(t *testing.T) {
	for _, c := range []struct {
		reply any
		want  string
	}{
		{&pb.RangeResponse{Count: 1, Kvs: []*mvccpb.KeyValue{{Key: []byte("größe"), Value: []byte(`say "key":"YQ==" & <b>` + "\n")}}},
			`{"kvs":[{"key":"größe","value":"say \"key\":\"YQ==\" & <b>\n"}],"count":1}`},
		{&pb.RangeResponse{Kvs: []*mvccpb.KeyValue{{Key: []byte("k"), Value: []byte{0xff, 0}}}},
			`{"kvs":[{"key":"k","value_base64":"/wA="}]}`},
		{map[string]any{"keys": [][]byte{[]byte("a"), []byte("b")}}, `{"keys":["a","b"]}`},
		{map[string]any{"keys": [][]byte{[]byte("a"), {0xff}}}, `{"keys_base64":["YQ==","/w=="]}`},
		{map[string]any{"name": `"key":"YQ=="`, "keys": []string{}}, `{"keys":[],"name":"\"key\":\"YQ==\""}`},
	} {
		line, err := json.Marshal(c.reply)
		if err != nil {
			t.Fatal(err)
		}
		if got := string(base64ToText(line)); got != c.want || !json.Valid([]byte(got)) {
			t.Errorf("%s became\n%s, not\n%s", line, got, c.want)
		}
	}
}
