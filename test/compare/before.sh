#!/usr/bin/env bash
# Classic queues of this code beside those of an earlier commit, on a lone node and on three: rates at full speed, and latency at a moderate one. Short
# runs alternate, so that a noisy machine treats both alike, and each round has new brokers, since one process can be faster than the next for as long
# as it lives. Prints the medians of the runs, and of the rounds' ratios the median and the quartiles.
#
#   test/compare/before.sh COMMIT [ROUNDS]     default: 12 rounds of a minute
#
# With HEAD for COMMIT it shows the noise of the machine. ONLY=three measures the scenarios that have this text in their names.
. "$(dirname "$0")/common.sh"
commit=$(git rev-parse --short "${1:?which commit?}^{commit}")
rounds=${2:-12}
first=$((5672 + ${PORT_OFFSET:-14000})) # port of the first cluster; the lone nodes and the second cluster have ports above

confirmed="--persistent --confirm 1000 --prefetch 1000 --multi-ack 100"
scenarios=( # name; figure; the node of the clients: 50 is the lone one, and 0 has the cluster's queue; flags of perf
	"one node, transient, messages/s;rate;50;--auto-ack"
	"one node, confirmed, messages/s;rate;50;$confirmed"
	"three nodes, transient, messages/s;rate;0;--auto-ack"
	"three nodes, confirmed, messages/s;rate;0;$confirmed"
	"three nodes, confirmed, queue of another node, messages/s;rate;1;$confirmed"
	"three nodes, 10,000 transient a second, median latency in µs;latency;0;--auto-ack -r 10000"
	"three nodes, 10,000 confirmed a second, median latency in µs;latency;0;$confirmed -r 10000"
)

build
mkdir "$work/source"
git archive "$commit" | tar -x -C "$work/source"
go build -C "$work/source" -o "$work/before/" ./cmd/brokerd
builds=("$work/before" "$work")

latency() { percentile p50 | awk '{print $1 * 1000}'; } # in µs

# start BUILD: its lone node and its cluster, each with the queue.
start() {
	local port=$((first + 100 * $1)) at
	start_node "${builds[$1]}" "alone$1" $((port + 50))
	start_cluster "${builds[$1]}" "dev$1" "$port"
	wait_for $((port + 50)) "$port" $((port + 1)) $((port + 2))
	for at in 0 50; do perf $((port + at)) -u paired --durable --keep -y 0 -C 1 >/dev/null; done
}

# round ORDER...: adds a ratio for each scenario, of two runs of each build. The second two are in the opposite order.
round() {
	local i b name figure at flags
	for b in "$@"; do start "$b"; done
	for i in "${!scenarios[@]}"; do
		IFS=';' read -r name figure at flags <<<"${scenarios[$i]}"
		[[ $name == *"${ONLY:-}"* ]] || continue
		for b in "$1" "$2" "$2" "$1"; do
			# shellcheck disable=SC2086 # a list of flags
			perf $((first + 100 * b + at)) -p -u paired --warmup 300ms --duration 1200ms $flags | "$figure" >>"$work/$i.$b"
		done
		paste <(tail -2 "$work/$i.0") <(tail -2 "$work/$i.1") | awk '{a += $1; b += $2} END {print b / a}' >>"$work/$i.ratios"
	done
	kill "${pids[@]}"
	wait "${pids[@]}" || true
	pids=()
	rm -rf "$work"/{alone,dev}[01]
}

quartiles() { sort -g | awk '{v[NR] = $1} END {k = int((NR + 3) / 4); printf "%.2f to %.2f", v[k], v[NR + 1 - k]}'; }

for r in $(seq "$rounds"); do round $((r % 2)) $((1 - r % 2)); done

printf '%12s %12s %6s %13s   %s\n' "$commit" "this code" ratio quartiles "$(nproc) cores, $rounds rounds, 16 B"
for i in "${!scenarios[@]}"; do
	[[ -f $work/$i.ratios ]] || continue
	printf '%12.0f %12.0f %6.2f %13s   %s\n' "$(median <"$work/$i.0")" "$(median <"$work/$i.1")" "$(median <"$work/$i.ratios")" \
		"$(quartiles <"$work/$i.ratios")" "${scenarios[$i]%%;*}"
done
