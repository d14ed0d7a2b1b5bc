# jsoncons, for JSON documents and JSON Schema. It consists only of headers.
set(jsoncons_cache $ENV{FLUXMQ_CACHE})
if(NOT jsoncons_cache)
    set(jsoncons_cache $ENV{HOME}/.cache/fluxmq)
endif()

function(is_pinned_jsoncons result folder)
    file(READ ${folder}/jsoncons/config/version.hpp version)
    if(NOT version MATCHES "_MAJOR 1\n.*_MINOR 3\n.*_PATCH 2\n")
        set(${result} FALSE PARENT_SCOPE)
    endif()
endfunction()

find_path(JSONCONS_INCLUDE jsoncons/config/version.hpp HINTS ${jsoncons_cache}/jsoncons-1.3.2/include
    VALIDATOR is_pinned_jsoncons)
if(NOT JSONCONS_INCLUDE)
    message(FATAL_ERROR "fluxmq needs jsoncons 1.3.2 exactly, so run `./dev build`, which fetches that version.")
endif()
target_include_directories(fluxmq_broker SYSTEM PRIVATE ${JSONCONS_INCLUDE})

# Its templates are slow to compile, so these files get only the debug information for stack traces.
# For the same reason the validator has sanitizers only in the preset `fuzz`.
set(with_jsoncons broker/schemas/json_node_parse.cc broker/schemas/json_schema_validator.cc)
set_property(SOURCE ${with_jsoncons} APPEND PROPERTY COMPILE_OPTIONS -g1 $<$<CONFIG:Release>:-O2>)
if(FLUXMQ_SANITIZE AND NOT FLUXMQ_FUZZ)
    set_property(SOURCE broker/schemas/json_schema_validator.cc APPEND PROPERTY COMPILE_OPTIONS -fno-sanitize=all)
endif()
