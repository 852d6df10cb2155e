package assembly

import (
	"peregrine/loop"
	"peregrine/loop/gnet"
)

// engines are the engines by their values of --engine. "auto" selects
// autoEngine.
var engines = map[string]func() (loop.Engine, error){
	"gnet": gnet.New,
}

// autoEngine is the fastest engine of this platform.
var autoEngine = "gnet"

// engineName replaces "auto" by the name of an engine.
func engineName(name string) string {
	if name == "auto" {
		return autoEngine
	}
	return name
}
