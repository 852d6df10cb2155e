package inspect

import (
	"cmp"
	"slices"

	"peregrine/jetstream/commitlog"
	"peregrine/jetstream/store"
	"peregrine/jetstream/store/seqset"
)

// A Report is the result of an examination. Scripts read its JSON, so fields may
// be added but not renamed.
type Report struct {
	Sound     bool           `json:"sound"`
	Worst     string         `json:"worst"` // severity: note, repairable or damage; "" without findings
	Bytes     int64          `json:"bytes_read"`
	Catalog   *Catalog       `json:"catalog,omitempty"`
	Logs      []Log          `json:"logs"`
	Streams   []StreamPart   `json:"streams"`
	Consumers []ConsumerPart `json:"consumers"`
	Opened    *Opening       `json:"opening,omitempty"`
	Findings  []Finding      `json:"findings"`
	Omitted   int            `json:"findings_omitted,omitempty"`

	worst store.Severity
}

// A Finding is a store.Finding in a form for people and scripts.
type Finding struct {
	Severity string `json:"severity"`
	File     string `json:"file"`
	Offset   int64  `json:"offset"` // -1: the whole file
	Text     string `json:"text"`
	Of       string `json:"of,omitempty"` // title of the stream or consumer
	// These are messages of the stream that cannot be read; 0: none.
	FirstLost uint64 `json:"first_lost,omitempty"`
	LastLost  uint64 `json:"last_lost,omitempty"`
}

// A Catalog is the list of streams and consumers.
type Catalog struct {
	Locked    bool   `json:"locked,omitempty"`
	Streams   int    `json:"streams"`
	Consumers int    `json:"consumers"`
	Deleted   int    `json:"deleted,omitempty"`
	Position  string `json:"position"`
}

// A Log is a commit log.
type Log struct {
	Dir      string    `json:"dir"`
	Identity string    `json:"identity"`
	Clean    bool      `json:"clean"` // the log was closed
	Torn     bool      `json:"torn"`  // the last batch is incomplete
	First    string    `json:"first"` // positions: segment/offset
	End      string    `json:"end"`
	Records  int       `json:"records"`
	Segments []Segment `json:"segments"`
	Owners   []Owner   `json:"owners"`
}

// A Segment is one file of a log.
type Segment struct {
	File    string `json:"file"`
	Segment uint64 `json:"segment"`
	Size    int64  `json:"size"`
	Used    int64  `json:"used"`
	Free    bool   `json:"free,omitempty"`
}

// An Owner is an owner of records in a log.
type Owner struct {
	Owner   uint64 `json:"owner"`
	First   string `json:"first"`
	Last    string `json:"last"`
	Records int    `json:"records"`
}

// A StreamPart is the folder of a stream at its checkpoint. Newer changes may
// be in the log.
type StreamPart struct {
	Title      string `json:"title,omitempty"` // as users know it
	Dir        string `json:"dir"`
	Locked     bool   `json:"locked,omitempty"` // encrypted, and no key fits
	Encrypted  bool   `json:"encrypted,omitempty"`
	Messages   uint64 `json:"messages"`
	Bytes      uint64 `json:"bytes"` // in the form that clients see
	First      uint64 `json:"first"`
	Last       uint64 `json:"last"`
	Deleted    uint64 `json:"deleted"`
	Subjects   int    `json:"subjects,omitempty"` // only set by Check
	Blocks     int    `json:"blocks"`
	Held       int64  `json:"record_bytes"`      // size of all records
	Live       int64  `json:"live_record_bytes"` // size of the records of existing messages
	OnDisk     int64  `json:"chunk_bytes"`       // size on disk
	Checkpoint uint64 `json:"checkpoint"`
	Position   string `json:"position"` // position in the log
}

// A ConsumerPart is the state of a consumer at its checkpoint.
type ConsumerPart struct {
	Title      string `json:"title,omitempty"` // as users know it
	Name       string `json:"name"`            // its folder and number
	Locked     bool   `json:"locked,omitempty"`
	Delivered  uint64 `json:"delivered_stream_seq"`
	Deliveries uint64 `json:"delivered_consumer_seq"`
	AckFloor   uint64 `json:"ack_floor_stream_seq"`
	Pending    int    `json:"pending"`
	Position   string `json:"position"`
}

// An Opening is the result of opening the directory with the engine on an
// overlay.
type Opening struct {
	Error     string   `json:"error,omitempty"` // reason why the engine cannot open it
	Streams   int      `json:"streams"`
	Consumers int      `json:"consumers"`
	Replicas  int      `json:"replicas,omitempty"` // of the streams, those that have a group
	Messages  uint64   `json:"messages"`
	Replayed  int      `json:"log_records_replayed"`
	Changes   []Change `json:"changes"`
}

// A Change is a change of a file by the engine.
type Change struct {
	Kind   string     `json:"change"` // create, write, rename, remove
	File   string     `json:"file"`
	From   string     `json:"from,omitempty"` // previous name, if it differs
	Size   int64      `json:"size"`
	Ranges [][2]int64 `json:"ranges,omitempty"`
}

// findingsMax bounds the findings in a report.
const findingsMax = 10_000

func (r *Report) add(list ...store.Finding) {
	for _, f := range list {
		r.worst = max(r.worst, f.Severity)
		r.Sound = r.worst == store.Note
		r.Worst = r.worst.String()
		if len(r.Findings) == findingsMax {
			r.Omitted++
			continue
		}
		r.Findings = append(r.Findings, Finding{Severity: f.Severity.String(), File: f.File, Offset: f.Offset, Text: f.Text,
			FirstLost: f.Lost.First, LastLost: f.Lost.Last})
	}
}

// Severity returns the severity of the worst finding, or Note without findings.
func (r *Report) Severity() store.Severity { return r.worst }

// sort brings parts and findings into an order.
func (r *Report) sort() {
	slices.SortStableFunc(r.Findings, func(a, b Finding) int {
		return cmp.Or(cmp.Compare(a.File, b.File), cmp.Compare(a.Offset, b.Offset))
	})
}

func finding(severity store.Severity, file string, offset int64, text string) store.Finding {
	return store.Finding{Severity: severity, File: file, Offset: offset, Text: text, Lost: seqset.Range{}}
}

func position(p uint64) string { return commitlog.Position(p).String() }
