package consumerstate

import (
	"errors"
	"reflect"
	"testing"

	full "peregrine/internal/testworld/filled"
	"peregrine/jetstream/store/internal/format"
)

func TestWholeStateIsCompared(t *testing.T) {
	whole := full.Struct[Change]()
	if !whole.Equal(new(full.Struct[Change]())) {
		t.Error("equal states differ")
	}
	for _, field := range reflect.VisibleFields(reflect.TypeOf(whole)) {
		if whole.Equal(new(full.Struct[Change](field.Name))) {
			t.Errorf("Equal ignores %s", field.Name)
		}
	}
}

func FuzzAttributes(f *testing.F) {
	f.Add(AppendChange(nil, &Change{Attributes: []Attribute{{"a", []byte("b")}, {"c", nil}, {"", []byte{}}}}))
	f.Fuzz(func(t *testing.T, record []byte) {
		if err := new(Attribute).UnmarshalText(record); err != nil && !errors.Is(err, format.ErrCorrupt) {
			t.Fatal(err)
		}
		c, again := new(State), new(State)
		if c.Replay(logAttributes, record) != nil {
			return
		}
		if err := again.Replay(c.AppendRecord(nil)); err != nil || !reflect.DeepEqual(c.Attributes(), again.Attributes()) {
			t.Fatalf("%v: %q has become %q", err, c.Attributes(), again.Attributes())
		}
	})
}
