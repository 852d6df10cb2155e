package enginetest

import (
	"peregrine/loop/epoll"
	"peregrine/loop/uring"
)

func init() {
	engines["epoll"] = epoll.New
	e, err := uring.New()
	if err != nil { // many containers forbid it
		unavailable["io_uring"] = err
		return
	}
	_ = e.Close()
	engines["io_uring"] = uring.New
}
