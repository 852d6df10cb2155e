//go:build !linux

package main

import "log"

func main() { log.Fatal("slowdisk: the mock disk needs Linux") }
