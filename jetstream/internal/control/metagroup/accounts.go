package metagroup

// AccountUnknown reports whether this server lacks an account, and has no first lookup of it under way. Any goroutine may call it.
func (n *Node) AccountUnknown(name string) bool { return n.env.Core.AccountUnknown(name) }
