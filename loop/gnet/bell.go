package gnet

import "peregrine/internal/base/park"

// Bell implements loop.Engine.
func (*Engine) Bell() *park.Bell { return nil }
