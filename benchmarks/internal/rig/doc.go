// Package rig contains the code shared by the commands stock and wide: server variants, their processes, and statistics over rounds.
//
// CPU placement and CPU times need Linux. The methods are described in benchmarks/README.md.
package rig
