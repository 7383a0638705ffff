package server

import (
	"holdfast/internal/api/rpcerror"
	"holdfast/internal/cluster/health"
)

// Verdict returns whether the member serves, and a channel that is closed when its health.State changes. It costs a few
// atomic loads.
func (s *Server) Verdict() (_ health.Verdict, changed <-chan struct{}) {
	v, changed := s.o.Health()
	v.KeepsClients = s.o.KeepsClients
	where, _ := s.movedTo()
	return v.With(health.Outdated, where != ""), changed
}

// has reports whether the member's verdict has any of these effects now.
func (s *Server) has(effects health.Effect) bool {
	v, _ := s.Verdict()
	return v.Has(effects)
}

// turnsAway reports whether a call may be sent to another member now.
func (s *Server) turnsAway() bool { return s.has(health.MovesClients | health.RefusesData) }

// refusesData reports whether the member's data must not be served.
func (s *Server) refusesData() bool { return s.has(health.RefusesData) }

// dataRefusal returns the error for a call that is refused because of refusesData.
func (s *Server) dataRefusal() error { return rpcerror.Status(s.node.Refusal()) }

// corrupt reports whether the member refuses its data because that is wrong.
func (s *Server) corrupt() bool {
	v, _ := s.Verdict()
	return v.Corrupt()
}
