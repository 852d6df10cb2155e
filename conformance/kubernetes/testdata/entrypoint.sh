#!/bin/sh
# The chart starts nats-box through this file.
exec "$@"
