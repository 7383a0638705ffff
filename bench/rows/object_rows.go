package rows

import (
	"context"
	"fmt"
	"math/rand/v2"
	"syscall"

	"holdfast/bench/kubeload"
	"holdfast/bench/load"
)

// objects writes like Kubernetes: it creates all objects, then updates them, and then deletes them.
// Each transaction compares the revision of the previous one.
func objects(ctx context.Context, t *trial) ([]figure, error) {
	v, err := t.filled(ctx, 0)
	if err != nil {
		return nil, err
	}
	defer v.Kill()
	if err := t.warm(ctx, v, load.Puts(100, t.scale.Operations)); err != nil {
		return nil, err
	}
	revisions := make([]int64, t.scale.Operations/2)
	var figures []figure
	for s, name := range []string{"create", "update", "delete"} {
		l := load.Load{Clients: 100, Operations: len(revisions),
			Do: func(ctx context.Context, kv load.API, r *rand.Rand, n int) error {
				a, err := kv.Txn(ctx, kubeload.ObjectTxn(objectKey(n), revisions[n], load.Value(r), kubeload.Step(s)))
				if err != nil {
					return err
				}
				if !a.Succeeded {
					return fmt.Errorf("the %s of %q met another revision than %d", name, objectKey(n), revisions[n])
				}
				revisions[n] = a.Header.Revision
				return nil
			}}
		c, err := t.cost(ctx, v, l)
		if err != nil {
			return nil, err
		}
		figures = append(figures,
			figure{metric: "cpu/" + name, unit: "µs", value: c.perOperation},
			figure{metric: name + " rate", unit: "op/s", value: c.rate()})
	}
	return figures, v.Stop(syscall.SIGTERM)
}

// objectKey returns a key that the warm-up does not use.
func objectKey(n int) []byte { return load.KeyOf(-1 - n) }
