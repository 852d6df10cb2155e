package stream

import (
	"reflect"
	"testing"
)

func TestCopiedOpOwnsItsBytes(t *testing.T) {
	over := func(b []byte) Op {
		return Op{Kind: OpStore, Time: 5, Subject: b[0:1], Header: b[1:3], Payload: b[3:6], ID: b[6:7], Scheduler: b[7:]}
	}
	buffer := []byte("shhpppic")
	first := over(buffer)
	second := over(buffer)
	second.copyTo(first.copyTo(nil))
	clear(buffer)
	if want := over([]byte("shhpppic")); !reflect.DeepEqual(first, want) || !reflect.DeepEqual(second, want) {
		t.Errorf("got %+v and %+v, want %+v", first, second, want)
	}
}
