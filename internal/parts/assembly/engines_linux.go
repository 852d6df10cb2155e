package assembly

import (
	"peregrine/loop/epoll"
	"peregrine/loop/uring"
)

func init() {
	engines["epoll"] = epoll.New
	engines["io_uring"] = uring.New
	autoEngine = "epoll"
}
