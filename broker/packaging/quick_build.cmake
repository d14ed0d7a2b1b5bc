# Shortens the release build, which a newcomer has to wait for.

# Most files spend a fifth of their time on these headers. They do not change the code, and the other presets still
# notice a missing include.
function(precompile target)
    foreach(header stdio.h stdlib.h string.h ${ARGN})
        target_precompile_headers(${target} PRIVATE $<$<COMPILE_LANGUAGE:C>:<${header}$<ANGLE-R>>)
    endforeach()
endfunction()

precompile(fluxmq_storage storage/log/log.h)
precompile(fluxmq_raft_meta meta_command.pb-c.h raft-meta/image/image.h)
precompile(fluxmq_node meta_command.pb-c.h protocol/wire/api.h broker/config/config.h)
precompile(fluxmq_broker broker/client/admin.h jansson.h)

# The commands, the lab and the console mostly wait for nodes, and -O1 compiles them in half the time. The files that
# handle each record or each HTTP request keep -O2.
target_compile_options(fluxmq_broker PRIVATE -O1)
set(busy_sources ${outer_sources})
list(FILTER busy_sources INCLUDE REGEX
    "^broker/(http/|cli/(lines|output|record_)|lab/(feed|relay|topic_scan|traffic|verdict|wire)|commands/(produce|consume|record_))")
set_property(SOURCE ${busy_sources} APPEND PROPERTY COMPILE_OPTIONS -O2)
set_property(SOURCE ${busy_sources} PROPERTY SKIP_PRECOMPILE_HEADERS ON)
