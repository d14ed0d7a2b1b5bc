# Bash completion for fluxmq. It reads commands and options from --help, so they are never stale.

_fluxmq() {
    local program=${COMP_WORDS[0]} word=${COMP_WORDS[COMP_CWORD]} command=${COMP_WORDS[1]} choices
    if [ "$COMP_CWORD" = 1 ]; then
        choices="$("$program" --help 2>/dev/null | sed -n 's/^  \([a-z-]\+\)   *[^ ].*/\1/p') --help --version"
    elif [[ $word == -* ]]; then
        choices="$("$program" help "$command" "${COMP_WORDS[2]}" 2>/dev/null | grep -E '^(Usage:| )' |
            grep -oE -- '--[a-z][a-z.-]*[a-z]') --help"
    elif [ "$COMP_CWORD" = 2 ]; then
        choices=$("$program" help "$command" 2>/dev/null |
            sed -n 's/^\(Usage:\|      \) fluxmq [a-z-]* \([a-z][a-z-]*\).*/\2/p')
    fi
    mapfile -t COMPREPLY < <(compgen -W "${choices:-}" -- "$word" | sort -u)
}

complete -o default -F _fluxmq fluxmq
