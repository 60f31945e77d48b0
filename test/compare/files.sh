#!/usr/bin/env bash
# What a definitions file costs on three nodes with many bindings, with this code and with other programs. One file has 10 changes and
# another 10,000: half add a binding, and half prune one. A publisher on each node meanwhile sends confirmed messages through one of the
# changing exchanges to a quorum queue. The builds alternate, and each round has new brokers. Prints the medians of the command's time, of
# the longest gap between two confirms and of the highest resident memory of a node, and the median and range of the rounds' ratios.
#
#   test/compare/files.sh DIR [ROUNDS [BINDINGS]]     default: 3 rounds of about a minute, 100000 bindings
#
# DIR has the other brokerd and brokerctl. With the same programs as in BIN, the table shows the noise of the machine.
other=$(realpath "${1:?which folder has the other programs?}")
. "$(dirname "$0")/common.sh"
rounds=${2:-3} bindings=${3:-100000} port=${BROKERD_PORT:-15940}
sizes=(10 $((bindings < 10000 ? bindings : 10000)))
export BROKERCTL_CONFIG=$work/none

build
go build -o "$work/" ./test/compare/files
mkdir "$work/0" "$work/1"
ln -s "$other"/{brokerd,brokerctl} "$work/0"
ln -s "$work"/{brokerd,brokerctl} "$work/1"

# topology CHANGES: a file that is so many changes away from that with 0. It has 100 topic exchanges and 1,000 queues.
topology() {
	awk -v bindings="$bindings" -v moved=$(($1 / 2)) '
		function bind(source, key, queue) {
			printf "{\"source\": \"%s\", \"routing_key\": \"%s\", \"destination\": \"%s\", \"destination_type\": \"queue\"}", source, key, queue
		}
		BEGIN {
			print "{\"exchanges\": ["
			for (i = 0; i < 100; i++) printf "%s{\"name\": \"x%d\", \"type\": \"topic\", \"durable\": true}\n", i ? "," : "", i
			print "], \"queues\": ["
			for (i = 0; i < 1000; i++) printf "{\"name\": \"q%d\", \"durable\": true, \"arguments\": {\"x-queue-type\": \"classic\"}},\n", i
			print "{\"name\": \"confirms\", \"durable\": true, \"arguments\": {\"x-queue-type\": \"quorum\", \"x-max-length\": 100}}], \"bindings\": ["
			for (i = 0; i < bindings; i++) {
				bind("x" i % 100, "orders." i ".*", "q" (int(i / 100) + (i < moved)) % 1000)
				print ","
			}
			bind("x0", "confirm", "confirms")
			print "]}"
		}' >"$work/$1.json"
}
for size in 0 "${sizes[@]}"; do topology "$size"; done

# measure BUILD: applies each file and takes it back, on a new cluster.
measure() {
	local home=$work/$1 i size file uris
	local ctl=("$home/brokerctl" --data-dir "$home/node0" --timeout 2m)
	for i in 0 1 2; do work=$home start_member node "$port" "$i"; done
	wait_for "$port" $((port + 10)) $((port + 20))
	for _ in $(seq 150); do "${ctl[@]}" health >/dev/null 2>&1 && break || sleep 0.2; done
	"${ctl[@]}" definitions import "$work/0.json" --vhost / --yes >/dev/null 2>>"$work/ctl.err"
	uris=$(uri "$port"),$(uri $((port + 10))),$(uri $((port + 20)))
	for size in "${sizes[@]}"; do
		for file in "$size" 0; do
			for i in "${pids[@]}"; do echo 5 >"/proc/$i/clear_refs"; done # resets VmHWM
			"$work/files" "$uris" x0 confirm "${ctl[@]}" definitions apply "$work/$file.json" --vhost / --prune --yes >"$work/figures"
			echo "$(<"$work/figures") $(peak)" >>"$work/$size.$1"
			# Only a run that has changed the bindings counts.
			"${ctl[@]}" route explain x4 orders.4.new --columns queues --no-headers --output csv | grep -qx "q$((file > 0))"
		done
	done
	"${ctl[@]}" definitions diff "$work/0.json" --vhost / --prune >>"$work/ctl.err" 2>&1
	end "${pids[@]}"
	rm -rf "$home"/node?
}

# peak: the highest resident memory of a node since the reset, in MiB.
peak() {
	local p
	for p in "${pids[@]}"; do cat "/proc/$p/status"; done | awk '/^VmHWM/ && $2 > most {most = $2} END {print int(most / 1024)}'
}

for r in $(seq "$rounds"); do
	measure $((r % 2))
	measure $((1 - r % 2))
done

heading "$bindings bindings, $(nproc) cores, $rounds rounds" "$other" "this code" ratio "lowest and highest"
figures=("apply, ms" "longest gap between confirms, ms" "most MiB of a node")
for size in "${sizes[@]}"; do
	for i in 1 2 3; do
		for b in 0 1; do cut -d ' ' -f $i "$work/$size.$b" >"$work/column$b"; done
		paste "$work"/column[01] | awk '{a += $1; b += $2} NR % 2 == 0 {printf "%.2f\n", b / a; a = b = 0}' | sort -g >"$work/ratios"
		cells "$size changes: ${figures[i - 1]}" "$(median <"$work/column0")" "$(median <"$work/column1")" "$(median <"$work/ratios")" \
			"$(head -1 "$work/ratios") to $(tail -1 "$work/ratios")"
	done
done
