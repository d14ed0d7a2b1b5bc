# jsoncons, for JSON documents and JSON Schema. It consists only of headers.
function(is_pinned_jsoncons result folder)
    file(READ ${folder}/jsoncons/config/version.hpp version)
    if(NOT version MATCHES "_MAJOR 1\n.*_MINOR 3\n.*_PATCH 2\n")
        set(${result} FALSE PARENT_SCOPE)
    endif()
endfunction()

find_path(JSONCONS_INCLUDE jsoncons/config/version.hpp HINTS ${FLUXMQ_CACHE}/jsoncons-1.3.2/include
    VALIDATOR is_pinned_jsoncons)
if(NOT JSONCONS_INCLUDE)
    message(FATAL_ERROR "fluxmq needs jsoncons 1.3.2 exactly, so run `./dev build`, which fetches that version.")
endif()
bundle_library(${JSONCONS_INCLUDE}/jsoncons/config/version.hpp 1.3.2)
target_include_directories(fluxmq_node SYSTEM PRIVATE ${JSONCONS_INCLUDE})
# GCC 16 warns of an index in to_codepoint() that the preceding check of the UTF-8 rules out.
set_property(SOURCE broker/schemas/json_schema_validator.cc APPEND PROPERTY COMPILE_OPTIONS -Wno-array-bounds)

# Its templates are slow to compile, so the validator has sanitizers only in the preset `fuzz`.
if(FLUXMQ_SANITIZE AND NOT FLUXMQ_FUZZ)
    set_property(SOURCE broker/schemas/json_schema_validator.cc APPEND PROPERTY COMPILE_OPTIONS -fno-sanitize=all)
endif()
