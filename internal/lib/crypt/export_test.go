package crypt

import "time"

// AgeStatus makes the last answers of the plugins older. Their sockets rule out virtual time.
func (r *Keyring) AgeStatus(by time.Duration) {
	for _, p := range r.plugins {
		p.mu.Lock()
		p.checked = p.checked.Add(-by)
		p.mu.Unlock()
	}
}
