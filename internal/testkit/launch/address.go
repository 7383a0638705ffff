package launch

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"sync"
	"syscall"
)

// claims has the UDP socket of each address that is in use. It keeps them from the garbage
// collector, which would close them.
var claims sync.Map

// FreeAddress returns a loopback address whose port stays free until Release or the end of this
// process, also while its server restarts. The port is below the range of outgoing connections.
// Other tests leave it alone, because this process holds the UDP port of the same number.
func FreeAddress() (string, error) {
	for range 1000 {
		if address := fmt.Sprintf("127.0.0.1:%d", 11_000+rand.IntN(20_000)); Claim(address) {
			return address, nil
		}
	}
	return "", errors.New("found no free port")
}

// Claim is FreeAddress for a given address. It reports whether that was free.
func Claim(address string) bool {
	claim, err := net.ListenPacket("udp", address)
	if err != nil {
		return false
	}
	// A process that another test starts meanwhile would keep the listener open until its exec.
	syscall.ForkLock.RLock()
	defer syscall.ForkLock.RUnlock()
	l, err := net.Listen("tcp", address)
	if err != nil {
		_ = claim.Close()
		return false
	}
	_ = l.Close()
	claims.Store(address, claim)
	return true
}

// Release lets other tests have the port of an address.
func Release(address string) {
	if claim, ok := claims.LoadAndDelete(address); ok {
		_ = claim.(net.PacketConn).Close()
	}
}
