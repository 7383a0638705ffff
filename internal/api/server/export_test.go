package server

// RegisterOwn adds Holdfast's own services, so that the tests of all RPCs cover them. Their packages import this one,
// so own_test.go sets it from outside.
var RegisterOwn func(*Host)

// newWithOwn returns a server with all the services that a member has.
func newWithOwn(n Node, o Options) *Server {
	o.Extend = RegisterOwn
	return New(n, o)
}
