package usage

import "github.com/prometheus/procfs"

// SentBytes returns what has left the network namespace of a process, with the headers of TCP and IP.
func SentBytes(pid int) (uint64, error) {
	process, err := procfs.NewProc(pid)
	if err != nil {
		return 0, err
	}
	devices, err := process.NetDev()
	delete(devices, "lo")
	return devices.Total().TxBytes, err
}
