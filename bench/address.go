package main

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"sync"
	"syscall"
)

// claims keeps the UDP sockets of freeAddress from the garbage collector, which would close them.
var claims sync.Map

// freeAddress returns a loopback address whose port stays free until the process ends, also while its
// server restarts. The port is below the range of outgoing connections. Other tests leave it alone,
// because this process holds the UDP port of the same number.
func freeAddress() (string, error) {
	for range 1000 {
		address := fmt.Sprintf("127.0.0.1:%d", 11_000+rand.IntN(20_000))
		claim, err := net.ListenPacket("udp", address)
		if err != nil {
			continue
		}
		// A process that starts meanwhile would keep the listener open until its exec.
		syscall.ForkLock.RLock()
		l, err := net.Listen("tcp", address)
		if err == nil {
			_ = l.Close()
		}
		syscall.ForkLock.RUnlock()
		if err != nil {
			_ = claim.Close()
			continue
		}
		claims.Store(address, claim)
		return address, nil
	}
	return "", errors.New("found no free port")
}
