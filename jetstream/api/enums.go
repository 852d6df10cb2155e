package api

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
)

// Retention decides when messages leave a stream.
type Retention int

const (
	RetentionLimits Retention = iota
	RetentionInterest
	RetentionWorkQueue
)

// Discard decides what happens when a stream is full.
type Discard int

const (
	DiscardOld Discard = iota
	DiscardNew
)

// Storage is where messages are kept.
type Storage int

const (
	StorageFile Storage = iota
	StorageMemory

	// storageUnset marks a request without this member. It becomes StorageFile.
	storageUnset = -1
)

// Compression is how blocks of messages are stored.
type Compression uint8

const (
	CompressionNone Compression = iota
	CompressionS2
)

// PersistMode tells whether an acknowledged message may still be lost.
type PersistMode int

const (
	PersistDefault PersistMode = iota
	PersistAsync
)

// DeliverPolicy is where a consumer begins.
type DeliverPolicy int

const (
	DeliverAll DeliverPolicy = iota
	DeliverLast
	DeliverNew
	DeliverByStartSequence
	DeliverByStartTime
	DeliverLastPerSubject
)

// AckPolicy is what a consumer expects of its clients.
type AckPolicy int

const (
	AckNone AckPolicy = iota
	AckAll
	AckExplicit
	AckFlowControl
)

// ReplayPolicy is how fast stored messages are delivered.
type ReplayPolicy int

const (
	ReplayInstant ReplayPolicy = iota
	ReplayOriginal
)

// PriorityPolicy is how a consumer chooses among waiting pull requests.
type PriorityPolicy int

const (
	PriorityNone PriorityPolicy = iota
	PriorityOverflow
	PriorityPinnedClient
	PriorityPrioritized
)

// ConsumerAction is what a request to create a consumer may do.
type ConsumerAction int

const (
	ActionCreateOrUpdate ConsumerAction = iota
	ActionUpdate
	ActionCreate
)

// The words of each type in JSON, by value.
var (
	retentionWords      = []string{"limits", "interest", "workqueue"}
	discardWords        = []string{"old", "new"}
	storageWords        = []string{"file", "memory"}
	compressionWords    = []string{"none", "s2"}
	persistWords        = []string{"default", "async"}
	deliverWords        = []string{"all", "last", "new", "by_start_sequence", "by_start_time", "last_per_subject"}
	ackWords            = []string{"none", "all", "explicit", "flow_control"}
	replayWords         = []string{"instant", "original"}
	priorityPolicyWords = []string{"none", "overflow", "pinned_client", "prioritized"}
	actionWords         = []string{"", "update", "create"}
)

func known[T ~int | ~uint8](words []string, v T) bool { return int(v) >= 0 && int(v) < len(words) }

func encode[T ~int | ~uint8](b []byte, words []string, v T) ([]byte, error) {
	if !known(words, v) {
		return nil, fmt.Errorf("can not marshal %d", v)
	}
	return append(b, words[v]...), nil
}

// decode sets v to the value whose word is in data, a JSON value as it was sent.
// Escapes are not resolved: the words need none.
func decode[T ~int | ~uint8](words []string, data []byte, v *T) bool {
	if len(data) < 2 || data[0] != '"' {
		return false
	}
	i := slices.Index(words, string(data[1:len(data)-1]))
	if i >= 0 {
		*v = T(i)
	}
	return i >= 0
}

// unmarshal is decode with the usual error.
func unmarshal[T ~int | ~uint8](words []string, data []byte, v *T) error {
	if !decode(words, data, v) {
		return refuse(data)
	}
	return nil
}

func refuse(data []byte) error { return fmt.Errorf("can not unmarshal %q", data) }

func word[T ~int | ~uint8](words []string, v T) string {
	if !known(words, v) {
		return "unknown"
	}
	return words[v]
}

func (v Retention) String() string      { return word(retentionWords, v) }
func (v Discard) String() string        { return word(discardWords, v) }
func (v Storage) String() string        { return word(storageWords, v) }
func (v Compression) String() string    { return word(compressionWords, v) }
func (v PersistMode) String() string    { return word(persistWords, v) }
func (v DeliverPolicy) String() string  { return word(deliverWords, v) }
func (v AckPolicy) String() string      { return word(ackWords, v) }
func (v ReplayPolicy) String() string   { return word(replayWords, v) }
func (v PriorityPolicy) String() string { return word(priorityPolicyWords, v) }
func (v ConsumerAction) String() string { return word(actionWords, v) }

func (v Retention) AppendText(b []byte) ([]byte, error)     { return encode(b, retentionWords, v) }
func (v Discard) AppendText(b []byte) ([]byte, error)       { return encode(b, discardWords, v) }
func (v Storage) AppendText(b []byte) ([]byte, error)       { return encode(b, storageWords, v) }
func (v Compression) AppendText(b []byte) ([]byte, error)   { return encode(b, compressionWords, v) }
func (v PersistMode) AppendText(b []byte) ([]byte, error)   { return encode(b, persistWords, v) }
func (v DeliverPolicy) AppendText(b []byte) ([]byte, error) { return encode(b, deliverWords, v) }
func (v AckPolicy) AppendText(b []byte) ([]byte, error)     { return encode(b, ackWords, v) }
func (v ReplayPolicy) AppendText(b []byte) ([]byte, error)  { return encode(b, replayWords, v) }
func (v PriorityPolicy) AppendText(b []byte) ([]byte, error) {
	return encode(b, priorityPolicyWords, v)
}
func (v ConsumerAction) AppendText(b []byte) ([]byte, error) { return encode(b, actionWords, v) }

func (v *Retention) UnmarshalJSON(data []byte) error { return unmarshal(retentionWords, data, v) }

// UnmarshalJSON takes the word in any case.
func (v *Discard) UnmarshalJSON(data []byte) error {
	if !decode(discardWords, []byte(strings.ToLower(string(data))), v) {
		return refuse(data)
	}
	return nil
}

func (v *Storage) UnmarshalJSON(data []byte) error { return unmarshal(storageWords, data, v) }

func (v *Compression) UnmarshalJSON(data []byte) error {
	var word string
	if err := json.Unmarshal(data, &word); err != nil {
		return err
	}
	if i := slices.Index(compressionWords, word); i >= 0 {
		*v = Compression(i)
		return nil
	}
	return errors.New("unknown compression algorithm")
}

// UnmarshalJSON also takes an empty word, for the default.
func (v *PersistMode) UnmarshalJSON(data []byte) error {
	if string(data) == `""` {
		*v = PersistDefault
		return nil
	}
	return unmarshal(persistWords, data, v)
}

// UnmarshalJSON also takes "undefined", for DeliverAll.
func (v *DeliverPolicy) UnmarshalJSON(data []byte) error {
	if string(data) == `"undefined"` {
		*v = DeliverAll
		return nil
	}
	return unmarshal(deliverWords, data, v)
}

func (v *AckPolicy) UnmarshalJSON(data []byte) error { return unmarshal(ackWords, data, v) }

func (v *ReplayPolicy) UnmarshalJSON(data []byte) error { return unmarshal(replayWords, data, v) }

func (v *PriorityPolicy) UnmarshalJSON(data []byte) error {
	if !decode(priorityPolicyWords, data, v) {
		return fmt.Errorf("unknown priority policy: %s", data)
	}
	return nil
}

func (v *ConsumerAction) UnmarshalJSON(data []byte) error {
	if !decode(actionWords, data, v) {
		return fmt.Errorf("unknown consumer action: %s", data)
	}
	return nil
}
