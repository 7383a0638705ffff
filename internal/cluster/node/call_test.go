package node

import (
	"context"
	"testing"
)

// Other members match the texts by which a member says that it is starting, or does not know a call.
func TestAnswersToPeerCalls(t *testing.T) {
	echo := func(_ context.Context, argument string, _ []byte) ([]byte, error) { return []byte(argument), nil }
	p := new(Peers)
	p.HandleCall("early", echo)
	p.ExpectCalls(func() string { return "no room" }, "early", "late", "pending")
	p.HandleCall("late", echo)
	for method, want := range map[string]string{
		"early a":   "a",
		"late b":    "b",
		"pending c": "this member is still starting: no room",
		"other d":   `this member knows no question "other d"; it runs another version of Holdfast`,
	} {
		answer, err := p.Call(t.Context(), 2, method, nil)
		if err != nil {
			answer = []byte(err.Error())
		}
		if string(answer) != want {
			t.Errorf("%s: %q, want %q", method, answer, want)
		}
	}
}
