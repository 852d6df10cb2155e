//go:build replication

package preview

func init() { Replication.Store(true) }
