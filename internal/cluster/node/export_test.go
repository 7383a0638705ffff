package node

import "time"

// Exports for the tests of package node_test.

const (
	ReadyAlone = leaderlessReadyTimeout
)

func (n *Node) Park() (resume func(), err error) { return n.applier.park() }
func (n *Node) SpaceMeasuredAt() time.Duration   { return n.current.Load().jobs.Garbage().At }
func (n *Node) SpareFailed(err error)            { n.Space.setSpareError(err) }
func (n *Node) SpareReady()                      { n.Space.setSpareError(nil) }

// HoldLoop stops the loop in its next turn, until release is called.
func (n *Node) HoldLoop() (release func()) {
	held, released := make(chan struct{}), make(chan struct{})
	n.loop.run(func(*loopState) error {
		close(held)
		<-released
		return nil
	})
	<-held
	return func() { close(released) }
}
