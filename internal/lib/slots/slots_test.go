package slots

import (
	"slices"
	"strings"
	"testing"
	"time"
)

func holdersOf(created []int64, tickets []Ticket) int {
	return Holders(len(tickets), func(i int) (int64, Ticket) { return created[i], tickets[i] })
}

// TestEveryQueue checks the rule and S1 to S3 for all queues of up to five keys, with the limits 1 to 3 and ties.
func TestEveryQueue(t *testing.T) {
	var extend func(created []int64, tickets []Ticket)
	extend = func(created []int64, tickets []Ticket) {
		holders := holdersOf(created, tickets)
		for i := range tickets {
			before, limit := 0, tickets[i].Limit
			for j := range tickets {
				if j != i && created[j] <= created[i] {
					before, limit = before+1, min(limit, tickets[j].Limit)
				}
			}
			if (before < limit) != (i < holders) || i < holders && holders > tickets[i].Limit {
				t.Fatalf("%v %v has %d holders", created, tickets, holders)
			}
			stay := holders
			if i < holders {
				stay--
			}
			if holdersOf(slices.Delete(slices.Clone(created), i, i+1), slices.Delete(slices.Clone(tickets), i, i+1)) < stay {
				t.Fatalf("in %v %v, a holder loses its slot when key %d goes", created, tickets, i)
			}
		}
		for limit := 1; limit <= 3 && len(tickets) < 5; limit++ {
			last := slices.Max(append([]int64{0}, created...))
			for _, revision := range []int64{last, last + 1} {
				extend(append(slices.Clip(created), revision), append(slices.Clip(tickets), Ticket{Limit: limit}))
			}
		}
	}
	extend(nil, nil)
}

// A run and its mark share one slot, and nobody joins them.
func TestRunWithItsMark(t *testing.T) {
	run := Ticket{Limit: 1, Once: "5m0s"}
	if got := holdersOf([]int64{1, 1, 2}, []Ticket{run, run, {Limit: 9}}); got != 2 {
		t.Errorf("%d keys hold", got)
	}
}

// Only a whole ticket has a limit above 1, and the longest one is still read.
func TestParse(t *testing.T) {
	const since = `"since":"2027-01-05T10:00:00Z"`
	for value, want := range map[string]int{
		`{"holder":"m1","pid":812,"limit":2,` + since + `,"new":1}`: 2,
		`{"holder":"m1","limit":0,` + since + `}`:                   1,
		`{"holder":"m1","limit":2}`:                                 1,
		`{"limit":2,` + since + `}`:                                 1,
		`null`:                                                      1,
		``:                                                          1,
		Ticket{strings.Repeat("<", MaxHolderBytes), 1 << 30, MaxKeys, time.Now(), "2500000h0m0s", ""}.Encode(): MaxKeys,
	} {
		if got, ok := Parse([]byte(value)); got.Limit != want || ok != (want > 1) {
			t.Errorf("%s gives %+v, %v", value, got, ok)
		}
	}
}

// A holder's name cannot reach into another lock, and plain keys compete for none.
func TestNameOf(t *testing.T) {
	ticket := []byte(Ticket{Holder: "m", Limit: 1, Since: time.Now()}.Encode())
	for _, c := range []struct {
		key   string
		lease int64
		value []byte
		want  bool
	}{
		{ProcessKey("a/b", 255), 255, nil, true},
		{KeptKey("a/b", "../c/@d"), 0, ticket, true},
		{KeptKey("a/b", strings.Repeat("/", MaxHolderBytes)), 0, ticket, true},
		{"a/b/ff", 254, nil, false},
		{"a/b/0", 0, nil, false},
		{"a/b/@ann", 0, []byte("text"), false},
		{"ff", 255, nil, false},
	} {
		if name, ok := NameOf(c.key, c.lease, c.value); ok != c.want || ok && name != "a/b" {
			t.Errorf("%q gives %q, %v", c.key, name, ok)
		}
	}
}
