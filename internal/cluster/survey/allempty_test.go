package survey

import (
	"errors"
	"testing"
)

// Only if every member has answered that it is empty does the wait have the cause to which the restore is attached.
func TestAllEmptyUnderExisting(t *testing.T) {
	s := Settings{URLs: urls[:1], Peers: []string{"b", "c"}, Existing: true, Attempt: 7}
	empty := Answer{From: "b", Status: Status{Attempt: 8}}
	for want, other := range map[bool]Answer{true: empty, false: {Err: errors.New("timeout")}} {
		other.From = "c"
		v := Decide(Directory{Path: "DIR"}, s, []Answer{empty, other})
		if v.Action != Wait || errors.Is(v.Reason(), ErrAllEmpty) != want {
			t.Errorf("with %+v: %+v", other, v)
		}
	}
}
