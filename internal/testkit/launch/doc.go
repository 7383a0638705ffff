// Package launch runs servers as real processes, for the tests and benchmarks of all modules. A caller chooses three
// things independently: the Server, the Hardware, and the Faults. Package servertest adapts it to testing.T.
//
//	L1  No process outlives the process that has started it, however that ends.
//	L2  All tests of a checkout share one binary, which is linked again only if its sources change.
//	L3  No other test gets a port until its owner releases it.
//	L4  Hardware and faults act outside the servers, so all servers meet the same ones.
//	L5  A cluster gets only the relays, filters, namespaces and mounts that its hardware and faults need.
//	L6  The firewall is changed only in network namespaces that the cluster has made.
//
// Use, without the checks of errors:
//
//	server, err := launch.ThisBuild()
//	faults, err := launch.FaultsNamed("leader-log")
//	distant := launch.Hardware{RoundTrip: hardware.Around(time.Millisecond)}
//	c, err := launch.StartCluster(ctx, launch.Config{
//		Server: server, Hardware: distant, Faults: faults, Size: 3, Dir: dir,
//	})
//	defer c.Close()
//	client, err := clientv3.New(c.ClientConfig())
//	err = c.LeaderFirst(ctx)
//	outage, err := faults[0].Begin(ctx, c)
//	err = outage.Heal()
package launch
