package assembly

import (
	"peregrine/internal/base/machine"
	"peregrine/loop"
	"peregrine/loop/epoll"
	"peregrine/loop/gnet"
	"peregrine/loop/uring"
)

// engines are the engines by their values of --engine. "auto" selects
// autoEngine.
var engines = map[string]func() (loop.Engine, error){
	"gnet": gnet.New,
}

// autoEngine is the fastest engine of this platform.
var autoEngine = "gnet"

func init() {
	if machine.Linux {
		engines["epoll"], engines["io_uring"] = epoll.New, uring.New
		autoEngine = "epoll"
	}
}

// engineName replaces "auto" by the name of an engine.
func engineName(name string) string {
	if name == "auto" {
		return autoEngine
	}
	return name
}
