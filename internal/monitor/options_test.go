package monitor

import (
	"encoding/json"
	"reflect"
	"strings"
	"testing"

	"peregrine/internal/config"
)

// Each option that says it is shown in /varz has a field there that can take it.
func TestVarzHasTheOptions(t *testing.T) {
	body := make(map[string]any)
	text, err := json.Marshal(varz{
		// These are left out when they are empty.
		MaxConnectLine: 1, Algorithms: []string{"a"},
		MaxSubscriptions: 1, WriteTimeout: "retry", Tags: []string{"a"}, Metadata: map[string]string{"a": "b"},
	})
	if err != nil {
		t.Fatal(err)
	}
	if err := json.Unmarshal(text, &body); err != nil {
		t.Fatal(err)
	}
	for _, row := range config.Table() {
		at := body
		for name := range strings.SplitSeq(row.Varz, ".") {
			value, there := at[name]
			if row.Varz != "" && !there {
				t.Errorf("%s: /varz has no field %s", row.Path, row.Varz)
			}
			at, _ = value.(map[string]any)
		}
	}
	setOptions(reflect.ValueOf(new(varz)).Elem(), config.Defaults().Varz())
}

func TestSetOptions(t *testing.T) {
	var body struct {
		Known int64 `json:"known"`
		Set   int32 `json:"set,omitempty"`
		Block struct {
			Name string `json:"name"`
		} `json:"block"`
	}
	body.Known = 7
	setOptions(reflect.ValueOf(&body).Elem(), map[string]any{"known": 1, "set": uint8(2), "block.name": "inside", "none": 3})
	if body.Known != 7 || body.Set != 2 || body.Block.Name != "inside" {
		t.Errorf("%+v", body)
	}
}
