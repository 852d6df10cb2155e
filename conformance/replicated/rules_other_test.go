//go:build !linux

package replicated

// The cases with failing disks need Linux.
var failingDiskRules []clusterRule
