// Package reverseproxy tests members behind common reverse proxies: Debian's nginx, HAProxy and Caddy,
// and one in Go that is built from the same parts as Traefik. It has only tests. The configurations
// of the proxies come from examples/proxy, with other addresses.
//
// The short form runs in CI. "make proxies-idle" keeps watches idle for minutes.
package reverseproxy
