package watch

// CountFor counts all watchers of s, now and later, for a tenant. It returns the number of that tenant's watchers on
// all streams. A stream has one user, so only the first call chooses the tenant.
func (s *Stream) CountFor(tenant string) int {
	h := s.hub
	h.mu.Lock()
	defer h.mu.Unlock()
	if s.tenant == "" {
		s.mu.Lock()
		s.tenant = tenant
		s.countForTenant(len(s.mu.watchers))
		s.mu.Unlock()
	}
	return h.mu.tenants[s.tenant]
}

// countForTenant changes the number of watchers of the stream's tenant, if it has one. The caller holds the hub's lock.
func (s *Stream) countForTenant(change int) {
	if s.tenant == "" {
		return
	}
	counts := s.hub.mu.tenants
	if counts[s.tenant] += change; counts[s.tenant] == 0 {
		delete(counts, s.tenant)
	}
}

// WatchersOf returns the number of watchers that are counted for a tenant.
func (h *Hub) WatchersOf(tenant string) int {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.mu.tenants[tenant]
}
