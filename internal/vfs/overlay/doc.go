// Package overlay lets a program work on a file system without changing it. Changes stay in memory, and can be listed.
package overlay
