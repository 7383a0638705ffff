package e2e

import (
	"context"
	"errors"
	"maps"
	"slices"
	"strings"
	"testing"
)

// The manual's procedure renumbers a cluster with --peers and a secret. It keeps the members' ids and every write.
func TestNewAddressesIntegration(t *testing.T) {
	t.Parallel()
	h := newHealing(t, 6)
	start := func(flags ...string) {
		h.commonFlags = append(flags, "--peers="+strings.Join(h.items[:3], ","))
		h.launch(0, 1, 2)
	}
	restart := func(flags ...string) {
		for _, s := range h.servers[:3] {
			s.Kill()
		}
		start(flags...)
	}
	exchange := func(i, j int) {
		h.items[i], h.items[j], h.urls[i], h.urls[j] = h.items[j], h.items[i], h.urls[j], h.urls[i]
	}
	start()
	ids := slices.Sorted(maps.Values(h.votes(3)))
	renumber := func() {
		const done = "the cluster has recorded this member's peer URLs"
		var before []int
		for _, s := range h.servers[:3] {
			before = append(before, strings.Count(s.Output(), done))
		}
		restart("--new-addresses")
		for i, n := range before {
			h.says(i, done, n)
		}
		h.votes(3)
	}

	for i := range 3 {
		exchange(i, i+3)
	}
	for _, s := range h.servers[:3] {
		s.Stop()
	}
	start()
	h.until("status names the cause", func(context.Context) error {
		r := h.command("status")
		if !strings.Contains(r.Stdout, "has the new address") || !strings.Contains(r.Stdout, "--new-addresses") {
			return errors.New(r.Stdout + r.Stderr)
		}
		return nil
	})
	renumber()
	exchange(0, 1)
	renumber()
	restart()
	if now := slices.Sorted(maps.Values(h.votes(3))); !slices.Equal(now, ids) {
		t.Errorf("the members were %x, and are %x", ids, now)
	}
}
