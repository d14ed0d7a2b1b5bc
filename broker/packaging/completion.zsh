#compdef fluxmq
# Zsh completion for fluxmq. It reads commands and options from --help, so they are never stale.

local -a choices
if (( CURRENT == 2 )); then
    choices=(${(f)"$($words[1] --help 2>/dev/null | sed -n 's/^  \([a-z-]\+\)   *\([^ ].*\)/\1:\2/p')"})
    _describe command choices
elif [[ $PREFIX == -* ]]; then
    choices=(${(uf)"$($words[1] help $words[2] $words[3] 2>/dev/null | grep -E '^(Usage:| )' | grep -oE -- '--[a-z][a-z.-]*[a-z]')"})
    compadd -- $choices --help
else
    (( CURRENT > 3 )) ||
        choices=(${(f)"$($words[1] help $words[2] 2>/dev/null | sed -n 's/^\(Usage:\|      \) fluxmq [a-z-]* \([a-z][a-z-]*\).*/\2/p')"})
    compadd -- $choices
    _files
fi
