// Package step lets a simulation run code that has goroutines in production.
//
// The work of one goroutine is an Actor: a step function, and the time at which the goroutine
// would wake up. A package that gets a Scheduler adds actors to it instead of starting
// goroutines, and takes the time from it. Package sim has the only Scheduler.
//
// An actor sleeps exactly as its goroutine would. So a missing wake-up stalls a simulation
// as it would stall a server.
package step
