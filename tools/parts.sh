# What tools/release-check and tools/explore share. They set logs to a folder, and all to the names of their parts.

status=0
simulations=(sim sim-cluster sim-delays sim-direct sim-mqtt sim-edges sim-scarce sim-backup sim-history)

# simulate MODE SETTING... runs one of the simulations.
simulate() {
	local mode=$1
	shift
	case $mode in
	sim) make sim "$@" ;;
	sim-cluster) make sim SERVERS=3,3,3,5 "$@" ;;
	sim-delays) make sim DELAYS=1 SERVERS=3,3,5 "$@" ;;
	sim-direct) make sim DIRECT=1 SERVERS=1,3,3,5 "$@" ;;
	sim-mqtt) make sim MQTT=1 SERVERS=1,3,3,5 "$@" ;;
	sim-edges) make sim EDGES=1 SERVERS=1,3 "$@" ;;
	sim-scarce) make sim SCARCE=1 SERVERS=1,3,3,5 "$@" ;;
	sim-backup | sim-history) make sim KIND="${mode#sim-}" "$@" ;;
	esac
}

# choose PART... sets chosen to these parts, or to all parts.
choose() {
	local part
	for part; do
		[[ " ${all[*]} " = *" $part "* ]] || { echo "unknown part $part: choose from ${all[*]}" >&2 && exit 2; }
	done
	chosen=("$@")
	[ $# -gt 0 ] || chosen=("${all[@]}")
	mkdir -p "$logs" || exit
}

# record PART COMMAND... runs a command, prints its result and its time, and sets status if it fails.
record() {
	local part=$1 began=$SECONDS result=ok
	shift
	"$@" >"$logs/$part.log" 2>&1 </dev/null || result=FAILED status=1
	printf '%-12s %-7s %5d s  %s\n' "$part" $result $((SECONDS - began)) "$logs/$part.log"
}
