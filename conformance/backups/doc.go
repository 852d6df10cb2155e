// Package backups tests the continuous backup with server processes: a cluster with a folder, and the S3 protocol against
// gofakes3. All keys are fixed, and all addresses are on loopback. Package internal/commands/backups has the tests with
// a failing store.
package backups
