package node

import (
	"github.com/prometheus/client_golang/prometheus"

	"holdfast/internal/state/command"
)

var (
	diskSizeDesc = prometheus.NewDesc("etcd_mvcc_db_total_size_in_bytes", "Bytes of the store on disk; never less than the bytes in use.", nil, nil)
	usedSizeDesc = prometheus.NewDesc("etcd_mvcc_db_total_size_in_use_in_bytes", "Bytes of the store that are in use, including history that is not compacted.", nil, nil)
	liveSizeDesc = prometheus.NewDesc("holdfast_live_bytes", "Bytes of the live keys and values. The quota counts these.", nil, nil)
	alarmsDesc   = prometheus.NewDesc("etcd_debugging_server_alarms", "The alarms that the cluster has recorded: 1 for each member and type.",
		[]string{"server_id", "alarm_type"}, nil)
)

// storageMetrics collects the sizes of the store, read at one moment so that they are consistent, and the alarms.
type storageMetrics struct{ n *Node }

func (m storageMetrics) Describe(out chan<- *prometheus.Desc) {
	out <- diskSizeDesc
	out <- usedSizeDesc
	out <- liveSizeDesc
	out <- alarmsDesc
}

func (m storageMetrics) Collect(out chan<- prometheus.Metric) {
	gauge := func(d *prometheus.Desc, value float64, labels ...string) {
		out <- prometheus.MustNewConstMetric(d, prometheus.GaugeValue, value, labels...)
	}
	sizes := m.n.Sizes()
	gauge(diskSizeDesc, float64(sizes.Disk))
	gauge(usedSizeDesc, float64(sizes.InUse))
	gauge(liveSizeDesc, float64(sizes.Live))
	for _, a := range m.n.Alarms() {
		gauge(alarmsDesc, 1, a.Member.String(), alarmName(a.Type))
	}
}

// alarmName returns etcd's name for a type of alarm.
func alarmName(t command.AlarmType) string {
	switch t {
	case command.AlarmNoSpace:
		return "NOSPACE"
	case command.AlarmCorrupt:
		return "CORRUPT"
	}
	return "NONE"
}
