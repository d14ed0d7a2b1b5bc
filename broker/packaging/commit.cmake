# Writes the header OUT, which names the commit of the tree in SOURCE. It runs with every build, and
# touches the header only if the commit has changed.
execute_process(COMMAND git --git-dir=${SOURCE}/.git describe --always --abbrev=12 --dirty --exclude=*
    WORKING_DIRECTORY ${SOURCE} OUTPUT_VARIABLE commit OUTPUT_STRIP_TRAILING_WHITESPACE ERROR_QUIET)
if(NOT commit)
    set(commit unknown)
endif()
file(CONFIGURE OUTPUT ${OUT} CONTENT "#define FLUXMQ_COMMIT \"${commit}\"\n")
