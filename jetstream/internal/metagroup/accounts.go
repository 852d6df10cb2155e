package metagroup

// AccountUnknown reports whether this server lacks an account, and has no first lookup of it under way. Any goroutine may call it.
func (n *Node) AccountUnknown(name string) bool {
	core, ok := n.env.Core.(interface{ AccountUnknown(name string) bool })
	return ok && core.AccountUnknown(name)
}

// warnUnknown names an account that has streams here and is not in the configuration, once. A resolver logs its own failures.
func (n *Node) warnUnknown(name string) {
	if n.config.LoadAccount == nil && !n.local.warned[name] && n.AccountUnknown(name) {
		n.local.warned[name] = true
		n.env.Log.Warnf("JetStream account '%s' has streams that are not served: the account is unknown. Their data is kept (see docs/operations.md#data-is-kept-and-not-served)", name)
	}
}
