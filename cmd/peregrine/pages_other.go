//go:build !linux

package main

func avoidHugePages(int64) {}
