#!/usr/bin/env bash
# The CPU time that one node of RabbitMQ needs for a message, without and with the tracing that a trial turns on.
#
#   test/compare/tracing.sh [RUNS]     default: 3
#
# The messages are transient, have 1,000 bytes, and go through a classic queue at 4,000 a second.
. "$(dirname "$0")/common.sh"
. test/compare/figures.sh
runs=${1:-3} port=${BROKERD_PORT:-15871} messages=16000
[[ $# -le 1 && $runs =~ ^[1-9][0-9]*$ ]] || { echo "usage: $0 [RUNS]" >&2 && exit 64; }
need_rabbit
build
start_rabbit traced "$port"
broker=${pids[-1]}
wait_for "$port"
rabbitmqctl -q await_startup >&2

# measure ROW: adds the µs for each message to the row's results.
measure() {
	local before
	before=$(ticks "$broker")
	perf "$port" -s 1000 -C $messages -r 4000 -q 100 >/dev/null
	echo $((($(ticks "$broker") - before) * 10000 / messages)) >>"$work/$1.RabbitMQ.cpu"
}

measure warmup
for _ in $(seq "$runs"); do
	measure untraced
	rabbitmqctl -q trace_on >&2
	measure unread

	"$work/brokerctl" perf --no-progress --uri "$(uri "$port")" -x 0 -u copies -q 100 \
		-e amq.rabbitmq.trace -t topic -k publish --binding-key 'publish.#' >"$work/copies" 2>>"$work/perf.err" &
	pids+=($!)
	until rabbitmqctl -q list_consumers | grep '^copies' >/dev/null; do kill -0 "${pids[-1]}"; done
	measure read
	sleep 1 # for the last copies
	kill -INT "${pids[-1]}"
	wait "${pids[-1]}"
	unset 'pids[-1]'
	copies=$(awk '/^received/ {gsub(",", ""); print $2}' "$work/copies")
	((copies == messages)) || { echo "the consumer got $copies copies of $messages messages" >&2 && exit 1; }
	rabbitmqctl -q trace_off >&2
done

heading RabbitMQ "CPU µs for each message"
cells "without tracing" "$(spread untraced RabbitMQ cpu)"
cells "with tracing and no reader, as while brokerd is down" "$(spread unread RabbitMQ cpu)"
cells "with tracing and a consumer that acknowledges" "$(spread read RabbitMQ cpu)"
