// Package share has the rule by which connections share a budget of a member, such as its watches or the memory for
// requests. The last sixteenth of a budget is only for connections that hold at most a thirty-second of it. So a
// connection that leaks is refused first, and the others still find room.
package share

// Limit returns how much of a budget may be in use after a request. own is what the connection of the request would
// then hold.
func Limit[N int | int64](budget, own N) N {
	if isLight(budget, own) {
		return budget
	}
	return budget - budget/16
}

// AddressLimit is Limit for the part of a budget that one IP address uses. That is three quarters, and a sixteenth more
// for its light connections.
func AddressLimit[N int | int64](budget, own N) N {
	limit := max(1, budget/4*3)
	if isLight(budget, own) {
		limit += budget / 16
	}
	return limit
}

func isLight[N int | int64](budget, own N) bool { return own <= max(1, budget/32) }
