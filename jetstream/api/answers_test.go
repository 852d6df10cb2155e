package api

import (
	"bytes"
	"encoding/json"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"
)

// shapes are the types of answers and events, by their names on the wire.
var shapes = map[string]any{
	"io.nats.jetstream.api.v1.account_info_response":           AccountInfoResponse{},
	"io.nats.jetstream.api.v1.stream_create_response":          StreamCreateResponse{},
	"io.nats.jetstream.api.v1.stream_update_response":          StreamUpdateResponse{},
	"io.nats.jetstream.api.v1.stream_names_response":           StreamNamesResponse{},
	"io.nats.jetstream.api.v1.stream_list_response":            StreamListResponse{},
	"io.nats.jetstream.api.v1.stream_info_response":            StreamInfoResponse{},
	"io.nats.jetstream.api.v1.stream_delete_response":          SuccessResponse{},
	"io.nats.jetstream.api.v1.stream_purge_response":           StreamPurgeResponse{},
	"io.nats.jetstream.api.v1.stream_snapshot_response":        StreamSnapshotResponse{},
	"io.nats.jetstream.api.v1.stream_restore_response":         StreamRestoreResponse{},
	"io.nats.jetstream.api.v1.stream_msg_get_response":         MsgGetResponse{},
	"io.nats.jetstream.api.v1.stream_msg_delete_response":      SuccessResponse{},
	"io.nats.jetstream.api.v1.stream_leader_stepdown_response": SuccessResponse{},
	"io.nats.jetstream.api.v1.consumer_create_response":        ConsumerInfoResponse{},
	"io.nats.jetstream.api.v1.consumer_names_response":         ConsumerNamesResponse{},
	"io.nats.jetstream.api.v1.consumer_list_response":          ConsumerListResponse{},
	"io.nats.jetstream.api.v1.consumer_info_response":          ConsumerInfoResponse{},
	"io.nats.jetstream.api.v1.consumer_delete_response":        SuccessResponse{},
	"io.nats.jetstream.api.v1.consumer_pause_response":         ConsumerPauseResponse{},
	"io.nats.jetstream.api.v1.consumer_unpin_response":         Response{},
	"io.nats.jetstream.api.v1.consumer_reset_response":         ConsumerResetResponse{},

	TypeAPIAudit:         AuditEvent{},
	TypeStreamAction:     AssetEvent{},
	TypeConsumerAction:   AssetEvent{},
	TypeConsumerPause:    PauseEvent{},
	TypeConsumerPinned:   PinEvent{},
	TypeConsumerUnpinned: PinEvent{},
	TypeNaked:            DeliveryEvent{},
	TypeTerminated:       DeliveryEvent{},
	TypeMaxDeliveries:    DeliveryEvent{},
	TypeConsumerAck:      AckEvent{},
	TypeSnapshotCreate:   TransferEvent{},
	TypeSnapshotComplete: TransferEvent{},
	TypeRestoreCreate:    TransferEvent{},
	TypeRestoreComplete:  TransferEvent{},
}

// TestAnswers reads what nats-server 2.15.3 has sent and writes it again: every member has to be
// there, none more, and in the same order.
func TestAnswers(t *testing.T) {
	text, err := os.ReadFile(filepath.Join("testdata", "answers.txt"))
	if err != nil {
		t.Fatal(err)
	}
	seen := map[string]bool{}
	for line := range strings.Lines(string(text)) {
		line = strings.TrimSpace(line)
		var r Response
		if err := json.Unmarshal([]byte(line), &r); err != nil {
			t.Fatal(err)
		}
		shape := shapes[r.Type]
		if shape == nil {
			t.Errorf("%s has no type", r.Type)
			continue
		}
		seen[r.Type] = true
		v := reflect.New(reflect.TypeOf(shape)).Interface()
		d := json.NewDecoder(bytes.NewReader([]byte(line)))
		d.DisallowUnknownFields()
		if err := d.Decode(v); err != nil {
			t.Errorf("%s: %v", r.Type, err)
			continue
		}
		if again, err := json.Marshal(v); err != nil || string(again) != line {
			t.Errorf("%s %v\n%s, not\n%s", r.Type, err, again, line)
		}
	}
	for name := range shapes {
		if !seen[name] {
			t.Errorf("there is no example of %s", name)
		}
	}
}
