//go:build !linux

package park

import (
	"errors"
	"time"
)

// A poller exists only on Linux, so nothing calls its methods here.
type poller struct{ mayHold bool }

func newPoller() (*poller, error) { return nil, errors.ErrUnsupported }

func (*poller) hold(time.Duration) []int32    { return nil }
func (*poller) wait() []int32                 { return nil }
func (*poller) look() []int32                 { return nil }
func (*poller) wake()                         {}
func (*poller) add(int, int32, Trigger) error { return errors.ErrUnsupported }
func (*poller) remove(int)                    {}
func (*poller) mute(int, int32, bool)         {}
func (*poller) setAlarm(time.Duration)        {}
func (*poller) setWatchdog(time.Duration)     {}
func (*poller) awaitWatchdog()                {}

func processTime() time.Duration { return 0 }
