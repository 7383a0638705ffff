package rows

import "time"

// A scale determines the amount of work in the rows.
type scale struct {
	Operations int           `json:"operations"`         // operations of a put, get or transaction row with many clients
	Single     int           `json:"single"`             // operations of a row with a single client
	Preload    int           `json:"preload"`            // keys before a read row
	List       int           `json:"list"`               // keys in a list
	Lists      int           `json:"lists"`              // number of lists
	Keys       int           `json:"keys"`               // keys where the marks say 1,000,000
	Many       int           `json:"many"`               // keys where the marks say 10,000,000
	Loading    time.Duration `json:"loadingNanoseconds"` // time limit for writing those
	Overwrites int           `json:"overwrites"`         // random overwrites in a small store and in a large one
	Given      int           `json:"given,omitempty"`    // keys of a large store if set with a flag, or 0
	Paced      time.Duration `json:"pacedNanoseconds"`   // duration of puts at a constant rate
	Reading    time.Duration `json:"readingNanoseconds"` // duration of the reads before the second measurement of memory
	Settle     time.Duration `json:"settleNanoseconds"`  // time limit for background work

	Megabytes int `json:"megabytes"` // of values in the rows cost-*
	Uses      int `json:"uses"`      // of one lock or queue in the row deleted-keys

	Watchers int           `json:"watchers"`           // watchers of one key
	Fans     int           `json:"fans"`               // puts to that key
	Own      int           `json:"own"`                // watchers with their own keys
	Behind   int           `json:"behind"`             // revisions that a watcher has missed
	Laggards int           `json:"laggards"`           // watchers that read all of those
	Leases   int           `json:"leases"`             // live leases
	Horizon  time.Duration `json:"horizonNanoseconds"` // time in which leases are granted that expire at its end

	Cluster     time.Duration `json:"clusterNanoseconds"`    // duration of the apiservers' writes
	Compaction  time.Duration `json:"compactionNanoseconds"` // interval of their compactions
	FewPods     bool          `json:"fewPods"`               // use the smaller number of pods
	ClusterPart int           `json:"clusterPart"`           // divisor of the numbers of objects and of the rates

	RealPods int           `json:"realPods"`            // pods that a real kube-apiserver creates
	Timeline time.Duration `json:"timelineNanoseconds"` // duration of the writes in the chart
	Fault    time.Duration `json:"faultNanoseconds"`    // how long the fault of a row fault-* lasts; more than faultGrace

	Careless carelessScale `json:"careless"`

	Pairs int `json:"pairs"` // how often two clusters of Holdfast work in turn

	Kills int `json:"kills"` // number of killed leaders
	Stops int `json:"stops"` // number of leaders that are stopped gracefully
}

var (
	fullScale = scale{
		Operations: 100_000, Single: 5_000, Preload: 100_000, List: 10_000, Lists: 500, Keys: 1_000_000, Many: 10_000_000, Loading: 20 * time.Minute, Overwrites: 500_000, Paced: 20 * time.Second,
		Reading: time.Minute, Settle: time.Minute, Megabytes: 200, Uses: 200_000,
		Watchers: 1000, Fans: 500, Own: 10_000, Behind: 100_000, Laggards: 10, Leases: 100_000, Horizon: time.Minute,
		Cluster: 15 * time.Minute, Compaction: 5 * time.Minute, ClusterPart: 1, RealPods: 30_000, Timeline: 30 * time.Second, Fault: 15 * time.Second,
		Pairs: 9, Kills: 100, Stops: 10,
		Careless: carelessScale{Keys: 1_000_000, Bytes: 100_000_000, Guessers: 300, Lasting: 10 * time.Second},
	}
	shortScale = scale{
		Operations: 16_000, Single: 500, Preload: 10_000, List: 10_000, Lists: 16, Keys: 50_000, Many: 100_000, Loading: time.Minute, Overwrites: 20_000, Paced: 2 * time.Second,
		Reading: 2 * time.Second, Settle: 3 * time.Second, Megabytes: 50, Uses: 10_000,
		Watchers: 1000, Fans: 50, Own: 2000, Behind: 20_000, Laggards: 5, Leases: 2000, Horizon: 4 * time.Second,
		Cluster: time.Minute, Compaction: 20 * time.Second, FewPods: true, ClusterPart: 1, RealPods: 5_000, Timeline: 30 * time.Second, Fault: 15 * time.Second,
		Pairs: 9, Kills: 10, Stops: 5,
		Careless: carelessScale{Keys: 200_000, Bytes: 20_000_000, Guessers: 300, Lasting: 3 * time.Second},
	}
)

// paced returns the number of operations of a load at a constant rate.
func (s scale) paced(perSecond int) int { return int(s.Paced * time.Duration(perSecond) / time.Second) }

// keys returns the number of keys of a large store.
func (s scale) keys() int {
	if s.Given > 0 {
		return s.Given
	}
	return s.Keys
}
