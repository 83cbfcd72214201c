# shellcheck shell=bash
# Shared by the replacements of Kafka's tools: their option syntax, and the connection to the cluster.
set -euf -o pipefail

# Kafka's tools wait this long for a broker (default.api.timeout.ms).
readonly WAIT_SECONDS=60
readonly CONNECTION_OPTIONS="--bootstrap-server --broker-list --zookeeper --command-config --producer.config --consumer.config
    --command-property --producer-property --consumer-property"

# The values of each option that was given, one per line.
declare -A option=()
# The connection flags for zoolog.
cluster=()

fail() {
    echo "${0##*/}: $1" >&2
    exit "${2:-2}"
}

# parse COMMAND FLAGS OPTIONS ARGUMENTS...: reads the arguments. OPTIONS have values. An error refers to `zoolog COMMAND`.
parse() {
    local command=$1 flags=" ${2//$'\n'/ } " valued=" ${3//$'\n'/ } ${CONNECTION_OPTIONS//$'\n'/ } " name value
    shift 3
    while (($#)); do
        name=${1%%=*} value=
        if [[ $name == --version ]]; then
            exec zoolog --version
        elif [[ $valued == *" $name "* && $1 == *=* ]]; then
            value=${1#*=}
        elif [[ $valued == *" $name "* ]]; then
            (($# > 1)) || fail "$name needs a value"
            value=$2
            shift
        elif [[ $flags != *" $1 "* ]]; then
            fail "$name is not supported in this image; see \`zoolog $command --help\`"
        fi
        option[$name]=${option[$name]+${option[$name]}$'\n'}$value
        shift
    done
}

# Whether one of these options was given.
has() {
    local name
    for name; do [[ ${option[$name]+given} ]] && return; done
    return 1
}

require() {
    has "$1" || fail "specify $1"
}

# Prints the values of these options, one per line.
values() {
    local name
    for name; do
        if has "$name"; then echo "${option[$name]}"; fi
    done
}

# forward OPTION FLAG: appends FLAG=VALUE to the array `arguments` for each value of OPTION.
arguments=()
forward() {
    local value
    while IFS= read -r value; do arguments+=("$2=$value"); done < <(values "$1")
}

# property KEY OPTIONS...: prints the last value of KEY among the KEY=VALUE pairs of these options.
property() {
    values "${@:2}" | key=$1= awk 'index($0, ENVIRON["key"]) == 1 { value = substr($0, length(ENVIRON["key"]) + 1) } END { print value }'
}

# The addresses of the brokers that are registered in a ZooKeeper.
registered_brokers() {
    local id
    for id in $(zoolog ls /brokers/ids --zk "$1"); do
        zoolog get "/brokers/ids/$id" --zk "$1"
    done | grep -o '://[^"]*' | cut -c 4- | paste -s -d ,
}

# Sets `cluster`.
configure() {
    local servers file properties
    servers=$(values --bootstrap-server --broker-list | tail -n 1)
    if [[ -z $servers ]] && has --zookeeper; then
        until servers=$(registered_brokers "${option[--zookeeper]}" 2>/dev/null); do
            ((SECONDS < WAIT_SECONDS)) || fail "no broker is registered at ${option[--zookeeper]}, but this image needs one" 1
            sleep 0.5
        done
    fi
    file=$(values --command-config --producer.config --consumer.config | tail -n 1)
    properties=$(values --command-property --producer-property --consumer-property)
    if [[ $properties ]]; then
        merged=$(mktemp)
        trap 'rm -f "$merged"' EXIT
        { cat "${file:-/dev/null}" && printf '\n%s\n' "$properties"; } >"$merged"
        file=$merged
    fi
    cluster=(${servers:+--kafka "$servers"} ${file:+--command-config "$file"})
}

# Sets `cluster`, and waits until a broker responds. Init scripts rely on that. Other errors are left to the command that follows.
connect() {
    local error
    configure
    until error=$(z topic list '^$' --timeout 5 2>&1 >/dev/null); do
        [[ $error == *"cannot be reached"* || $error == *"is lost"* || $error == *"timed out"* ]] || return 0
        ((SECONDS < WAIT_SECONDS)) || fail "after $WAIT_SECONDS s: ${error#zoolog: }" 1
        sleep 0.5
    done
}

# scram_option KEY OPTIONS: prints a value from a list such as name=ann,password=secret.
scram_option() {
    [[ ,$2 =~ ,\ *$1=\"?([^,\"]+) ]] && echo "${BASH_REMATCH[1]}"
}

# defer_user MECHANISM NAME OPTIONS: leaves a SCRAM user to the node that this container starts next.
defer_user() {
    local password
    password=$(scram_option password "$3") || fail "$1 needs a password"
    [[ $2 && $1 =~ ^SCRAM-SHA-(256|512)$ ]] || fail "specify a name, and SCRAM-SHA-256 or SCRAM-SHA-512"
    (umask 077 && printf '%s\t%s\t%s\n' "$1" "$2" "$password" >>/etc/kafka/scram-users)
}

# Runs zoolog on the cluster.
z() {
    zoolog "$@" "${cluster[@]}"
}
