package node

import (
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"

	"holdfast/internal/cluster/proposal"
	"holdfast/internal/state/command"
)

// lastTime is when the pacers of these tests last made an entry or a forward.
const lastTime = time.Second

// The rates of commands for which a pacer keeps no gap, and the whole interval.
const unspaced, spaced = 0, 2000

func pacerIn(rate float64, appending int) *pacer {
	s := spacing{interval: 2 * time.Millisecond, shortUntil: lastTime, rate: rate}
	return &pacer{spacing: s, appending: appending, lastEntry: lastTime, lastForward: lastTime}
}

// Each rule for packing holds on both sides of its limit.
func TestWhenToPack(t *testing.T) {
	const gap, little = 2 * time.Millisecond, packBytes - 1
	for _, c := range []struct {
		name      string
		rate      float64
		appending int
		since     time.Duration
		bytes     int
		want      bool
		wakeAt    time.Duration
	}{
		{"the log is idle", unspaced, 0, 0, 1, true, 0},
		{"the log is busy", unspaced, 1, packWait - 1, little, false, 0},
		{"the log stalls", unspaced, 1, packWait, little, true, 0},
		{"a full entry for a busy log", unspaced, maxAppending - 1, 0, packBytes, true, 0},
		{"a full entry for a full writer", unspaced, maxAppending, packWait - 1, packBytes, false, 0},
		{"a full writer stalls", unspaced, maxAppending, packWait, packBytes, true, 0},
		{"in the gap", spaced, 0, gap - 1, little, false, lastTime + gap},
		{"in the gap with a busy log", spaced, 1, 0, 1, false, 0},
		{"after the gap", spaced, 0, gap, 1, true, 0},
		{"a full entry in the gap", spaced, 0, 0, packBytes, true, 0},
	} {
		if ok, wakeAt := pacerIn(c.rate, c.appending).mayPack(lastTime+c.since, c.bytes); ok != c.want || wakeAt != c.wakeAt {
			t.Errorf("%s: %v, again at %v; want %v, %v", c.name, ok, wakeAt, c.want, c.wakeAt)
		}
	}
}

// The other decisions hold on both sides of their limits.
func TestWhenToForwardAndLog(t *testing.T) {
	p, packed := pacerIn(unspaced, 0), pacerIn(unspaced, 0)
	packed.packed(2*lastTime, nil, make([]command.Command, 1))
	for name, c := range map[string]struct{ got, want bool }{
		"forward with none in flight":       {p.mayForward(lastTime, 1, 0, 0), true},
		"forward half as many":              {p.mayForward(lastTime, 5, 10, 0), true},
		"forward fewer":                     {p.mayForward(lastTime+packWait-1, 5, 11, 0), false},
		"forward fewer after the wait":      {p.mayForward(lastTime+packWait, 5, 11, 0), true},
		"forward below the limits":          {p.mayForward(2*lastTime, 1, maxForwarded-1, maxForwardedBytes-1), true},
		"forward at the limit of commands":  {p.mayForward(2*lastTime, 1, maxForwarded, 0), false},
		"forward at the limit of bytes":     {p.mayForward(2*lastTime, 1, 1, maxForwardedBytes), false},
		"postpone with few commands":        {p.mayPostponeCommit(fewCommands), true},
		"postpone with more":                {p.mayPostponeCommit(fewCommands + 1), false},
		"postpone with more while spaced":   {pacerIn(spaced, 0).mayPostponeCommit(1000), true},
		"log the time early":                {p.mayLogTime(lastTime + timeInterval - 1), false},
		"log the time when it is due":       {p.mayLogTime(lastTime + timeInterval), true},
		"log the time right after an entry": {packed.mayLogTime(2 * lastTime), false},
	} {
		if c.got != c.want {
			t.Errorf("%s: %v", name, c.got)
		}
	}
}

// comparing returns a transaction that writes each key if its revision is unchanged, and otherwise reads it.
func comparing(t *testing.T, keys ...string) command.Command {
	t.Helper()
	txn := &pb.TxnRequest{}
	for _, name := range keys {
		key := []byte(name)
		txn.Compare = append(txn.Compare, &pb.Compare{Key: key, Target: pb.Compare_MOD})
		txn.Success = append(txn.Success, &pb.RequestOp{Request: &pb.RequestOp_RequestPut{
			RequestPut: &pb.PutRequest{Key: key}}})
		txn.Failure = append(txn.Failure, &pb.RequestOp{Request: &pb.RequestOp_RequestRange{
			RequestRange: &pb.RangeRequest{Key: key}}})
	}
	payload, err := proto.Marshal(txn)
	if err != nil {
		t.Fatal(err)
	}
	return command.Command{Kind: command.KindTxn, Payload: payload}
}

// Any write but that of an apiserver shortens the gap for a time, whichever member has received it.
func TestLongGapIsOnlyForKubernetes(t *testing.T) {
	const short, long, every = 2 * time.Millisecond, 5 * time.Millisecond, time.Second / spaced
	pod := comparing(t, "/registry/pods/default/web")
	put := command.AppendPut(nil, &command.Put{Key: []byte("/registry/web")})
	for name, other := range map[string]command.Command{
		"a put":             {Kind: command.KindPut, Payload: put},
		"a lease":           {Kind: command.KindLeaseGrant},
		"another key":       comparing(t, "/locks/door"),
		"two keys":          comparing(t, "/registry/a", "/registry/b"),
		"no comparison":     comparing(t),
		"a broken encoding": {Kind: command.KindTxn, Payload: pod.Payload[:5]},
	} {
		for _, forwarded := range []bool{false, true} {
			p := &pacer{spacing: spacing{interval: short, rate: spaced}}
			if forwarded {
				p.packed(0, []*proposal.Proposal{{Command: pod}}, []command.Command{pod, other})
			} else {
				p.packed(0, []*proposal.Proposal{{Command: pod}, {Command: other}}, []command.Command{pod})
			}
			for now := every; now < 2*kubernetesAlone; now += every {
				p.packed(now, nil, []command.Command{pod})
				want := long
				if now < kubernetesAlone {
					want = short
				}
				if gap := p.spacing.gap(); gap != want {
					t.Fatalf("%v after %s, forwarded %v: the gap is %v, want %v", now, name, forwarded, gap, want)
				}
			}
		}
	}
}
