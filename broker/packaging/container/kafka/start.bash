# shellcheck shell=bash
# What the start scripts share (docs/reference/kafka-image.md). They ask the node for its configuration, because a key can come
# from a file, from a config provider and from variables with several spellings.

IMAGE_FILE=/etc/kafka/kafka.properties
IMAGE_DATA=/var/lib/kafka/data

# Sets `file` to the properties that the node reads.
find_file() {
    for file in {/mnt/shared/config,"${KAFKA_MOUNTED_CONF_DIR:-/bitnami/kafka/config}"}/server.properties \
        {/opt/bitnami/kafka/config,/etc/kafka/docker}/server.properties; do
        [ ! -f "$file" ] || return 0
    done
    file=$IMAGE_FILE
}

# Whether a cluster needs a secret is decided later, so its absence is no error here.
print_config() { fluxmq server "$file" --print-config --override allow.insecure.peers=true; }

# Sets `config` to the lines of the keys that are set, `data` to the first data directory, and `overrides` to the
# options that put the data into a volume. Fails if the configuration is wrong.
read_config() {
    local mounts folder
    config=$(print_config 2>/dev/null) || return 1
    config=$(grep -Ev '  # (default|not set)[^#]*$' <<<"$config")
    overrides=()
    get data log.dirs
    [ -n "$data" ] || [[ $config == *"log.dir=$IMAGE_DATA  # $IMAGE_FILE"* ]] || get data log.dir
    data=${data%%,*}
    [ -z "$data" ] || return 0

    mounts=$(</proc/self/mounts) data=$IMAGE_DATA
    for folder in /tmp/kafka-logs /tmp/kraft-combined-logs; do
        [[ $mounts != *" $folder "* ]] || data=$folder
    done
    [[ ! $mounts =~ \ /bitnami(/kafka(/data)?)?\  ]] || data=/bitnami/kafka/data
    overrides=(--override "log.dir=$data")
}

# get VARIABLE KEY: sets the variable to the key's value, which is empty if the key is not set.
get() {
    local line=$'\n'"$2=([^"$'\n'"]*)  # "
    if [[ $'\n'$config =~ $line ]]; then printf -v "$1" %s "${BASH_REMATCH[1]}"; else printf -v "$1" ''; fi
}

# Testcontainers and Compose files append a `kafka-storage format` line to configure or ensure. It often has a new
# random cluster id at each start, which a restart must not use.
kafka-storage() {
    find_file
    if [ "${1-}" != format ] || ! read_config; then
        command kafka-storage "$@"
    elif [ ! -f "$data/meta.properties" ]; then
        command kafka-storage "$@" "${overrides[@]}"
    fi
}
