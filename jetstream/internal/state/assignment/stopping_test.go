package assignment

import (
	"testing"
	"time"
)

func TestMarkOfAStopOutlastsItsServer(t *testing.T) {
	v := NewView(1)
	stop := func() {
		v.SetUp(2, true)
		v.SetStopping(2)
		v.ExpireStopping(time.Minute)
		v.SetUp(2, false)
		v.ExpireStopping(time.Minute + stoppedFor)
		if !v.AnyStopping() {
			t.Fatal("the mark has ended with the server")
		}
	}
	stop()
	v.SetUp(2, true)
	if v.AnyStopping() || !v.Stays(2) {
		t.Error("the server has the mark after its return")
	}
	stop()
	v.ExpireStopping(time.Minute + 2*stoppedFor)
	if v.AnyStopping() {
		t.Error("the mark of a server that stays down does not end")
	}
}
