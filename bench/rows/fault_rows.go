package rows

import (
	"context"
	"errors"

	"holdfast/bench/faults"
	"holdfast/internal/testkit/launch"
)

// faultGroup is the name of the group of rows in which one of three members half lives, and the prefix of their names.
const faultGroup = "fault"

// faultRows returns a row for each fault.
func faultRows() (list []row) {
	for _, f := range faults.OfOneMember() {
		list = append(list, row{name: faultGroup + "-" + f.Name, measure: underFault(f), extra: true})
	}
	return list
}

// underFault starts a cluster, and runs an application while the fault begins and lasts.
func underFault(f launch.Fault) func(context.Context, *trial) ([]figure, error) {
	return func(ctx context.Context, t *trial) (figures []figure, err error) {
		err = faults.WithCluster(ctx, t.config(f.Size), f, t.scale.Preload, func(c *launch.Cluster) error {
			var heal func() error
			figures, err = runApplication(ctx, t, c, f.Label, func() (err error) {
				heal, err = faults.Begin(ctx, c, f)
				return err
			})
			if heal == nil {
				return err
			}
			return errors.Join(err, heal())
		})
		return figures, err
	}
}
