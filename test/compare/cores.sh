#!/usr/bin/env bash
# Estimates how many cores a node can use, from CPU and mutex profiles of the services on three nodes. A goroutine or lock that a node has once, and that
# takes a share S of its CPU time, saturates at 1/S cores. Then checks that nodes with GOMAXPROCS=64 keep to their memory limit, and exits with 1 if not.
#
#   test/compare/cores.sh [SECONDS]     default: 5 seconds for each load
#
# A lock is charged all the time of each function that was seen to hold it against a waiter. That is an upper bound. KEEP names a folder for the profiles.
# The locks of the packages frontend and transport belong to single connections.
#
# The writers of the store and the journal gather what arrives during one commit, so their shares depend on the rate. Here a node has about half a
# core; with 16, 32 times as much would arrive. The "crowded" loads get commits of that size: strace makes each sync take 32 ms instead of about 1.
# Their consumers work so long that every message is written.
. "$(dirname "$0")/common.sh"
seconds=${1:-5} port=${BROKERD_PORT:-16672} limit=512
build
uris=(--uri "$(uri $((port + 10)))" --uri "$(uri $((port + 20)))")

# start NAME: a new cluster.
start() {
	end "${pids[@]}"
	for i in 0 1 2; do start_member "$1" "$port" $i; done
	wait_for "$port" $((port + 10)) $((port + 20))
	"$work/brokerctl" --data-dir "$work/${1}0" await_online_nodes 3 >/dev/null
}

# services TYPE CONFIRMS SECONDS [FLAG...]
services() { perf "$port" scenario services "${uris[@]}" --work 20ms --queue-arg "x-queue-type=$1" --confirm "$2" --duration "$3" "${@:4}" >/dev/null; }

# traces FILE...: one line for each stack, with its milliseconds and its functions from the leaf on.
traces() {
	go tool pprof -traces -unit ms "$@" 2>>"$work/pprof.err" | awk '
		/^-+\+-+$/ { if (stack) print stack; stack = ""; next }
		/^ +[0-9.]+ms / { stack = $1 + 0; $0 = $2 }
		stack != "" { sub(/\[.*/, "", $1); sub(/.*\//, "", $1); gsub(/[(*)]/, "", $1); stack = stack " " $1 }'
}

# shares NAME: the rows for the profiles of a load.
shares() {
	traces "$work/$1".mutex? >"$work/waits"
	traces "$work/$1".profile? | awk -v load="$1" -v waits="$work/waits" '
		function row(what, ms) { if (ms >= all / 200) printf "| %s | %s | %.1f | %.0f |\n", load, what, 100 * ms / all, all / ms }
		function goroutine(fn, name, count) { named[fn] = name; copies[name] = count }
		BEGIN {
			goroutine("store.committer.run", "store: committer", 1)
			goroutine("v4.DB.doWrites.func1", "store: committer", 1) # which waits for it
			goroutine("journal.writer.run", "journal: writer", 1)
			goroutine("meta.fsm.ApplyBatch", "metadata: apply", 1)
			goroutine("peer.serverLink.read", "link: reader of requests", 2)
			goroutine("peer.clientLink.read", "link: reader of answers", 2)
			goroutine("peer.operationWriter.next", "link: writer of requests", 2)
			goroutine("peer.eventWriter.next", "link: writer of answers", 2)
			while ((getline <waits) > 0) {
				for (i = 2; $i ~ /^(sync\.|tasks\.Mutex)/; i++);
				if ($i !~ /^(runtime|handle)\./ && !($i in named)) holds[$i] = 1 # each queue has its own handle
			}
		}
		{
			all += $1
			split("", seen)
			for (i = 2; i <= NF; i++) {
				if (seen[$i]++) continue
				if ($i in named) busy[named[$i]] += $1
				if ($i in holds && !($i == "queue.Turns.serve" && "queue.Queue.run" in seen)) held[$i] += $1 # it unlocks for that
			}
		}
		END {
			for (name in busy) row(name, busy[name] / copies[name])
			for (fn in held) row("lock in `" fn "`", held[fn])
		}' | sort -t '|' -k 4 -g -r
}

# profile NAME TYPE CONFIRMS [FLAG...]
profile() {
	services "$2" "$3" $((seconds + 4)) "${@:4}" &
	waiting=($!)
	# The declares can take long, and must stay out of the profile.
	until curl -sSf -u guest:guest "http://127.0.0.1:$((port + 2))/api/queues" | grep '"messages": *[1-9]' >/dev/null; do
		kill -0 "${waiting[0]}"
		sleep 0.5
	done
	for i in 0 1 2; do
		for kind in profile mutex; do
			curl -sSf -u guest:guest -o "$work/$1.$kind$i" "http://127.0.0.1:$((port + 10 * i + 2))/debug/pprof/$kind?seconds=$seconds" &
			waiting+=($!)
		done
	done
	for p in "${waiting[@]}"; do wait "$p"; done
}

start profiled
for name in {classic,quorum}-{1,100}; do profile "$name" "${name%-*}" "${name#*-}"; done
launcher=(strace -f --seccomp-bpf -o /dev/null -e trace=fdatasync -e signal=none -e inject=fdatasync:delay_exit=32ms)
start crowded
launcher=()
for type in classic quorum; do
	profile "$type-1-crowded" $type 1 --producers 640 --work 200ms --prefetch 500
	profile "$type-100-crowded" $type 100 --producers 100 --work 200ms --prefetch 500
done
[[ -z ${KEEP:-} ]] || cp "$work"/*.{profile,mutex}? "$KEEP"
heading "queues and confirms outstanding" "goroutine or lock" "% of the CPU time" cores
for name in {classic,quorum}-{1,100}{,-crowded}; do shares "$name"; done

GOMAXPROCS=64 BROKERD_MEMORY_LIMIT=${limit}MiB start wide
for kind in classic quorum; do services $kind 100 "$seconds"; done
# Each hash of a password takes much memory.
waiting=()
for i in $(seq 32); do
	"$work/brokerctl" --data-dir "$work/wide0" add_user "user$i" "password-of-user-$i" >/dev/null &
	waiting+=($!)
done
for p in "${waiting[@]}"; do wait "$p"; done
peak=$(for p in "${pids[@]}"; do awk '/^VmHWM/ {print int($2 / 1024)}' "/proc/$p/status"; done | sort -n | tail -n 1)
echo && echo "With GOMAXPROCS=64, the largest node took $peak of $limit MiB."
((peak <= limit))
