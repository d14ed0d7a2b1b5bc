# The images and the cross builds use Debian 12's tools, so the code must also build with CMake 3.25 and GCC 12.
cmake_minimum_required(VERSION 3.25...4.4)
project(fluxmq VERSION 0.5.0 LANGUAGES C CXX)

# Presets (CMakePresets.json) choose compiler, sanitizers and optimisation. `./dev build` makes the
# release binary; IDEs and packagers need nothing but CMake.
option(FLUXMQ_FUZZ "build tests/fuzz with libFuzzer (clang)" OFF)
option(FLUXMQ_STATIC "link everything but libc statically" OFF)
option(FLUXMQ_SYSTEM_OPENSSL "link the system's OpenSSL, even if ./dev has fetched 3.5" OFF)
option(FLUXMQ_HARDEN "build with stack protection, fortified calls, PIE and full RELRO" OFF)
option(FLUXMQ_MUTANTS "plant the bugs of docs/internals/testing.md, for the simulator to find" OFF)
option(FLUXMQ_MIMALLOC "the simulators allocate by mimalloc, which is faster" OFF)
set(FLUXMQ_DEBUG_INFO -g CACHE STRING "-g, or -g1 where stack traces are enough, which builds faster")
set(FLUXMQ_SANITIZE "" CACHE STRING "address,undefined or thread")

set(CMAKE_C_STANDARD 23)
set(CMAKE_C_EXTENSIONS ON)
set(CMAKE_CXX_STANDARD 23)
set(CMAKE_CXX_SCAN_FOR_MODULES OFF)
set(CMAKE_EXPORT_COMPILE_COMMANDS ON)
add_compile_definitions(_GNU_SOURCE FLUXMQ_VERSION="${PROJECT_VERSION}")
add_compile_options(${FLUXMQ_DEBUG_INFO} -fno-omit-frame-pointer -fno-common)
# Since GCC 15, {0} clears only a union's first member. protobuf-c initializes a oneof that way, and later frees what it
# finds in the other members.
if(CMAKE_C_COMPILER_ID STREQUAL GNU AND CMAKE_C_COMPILER_VERSION VERSION_GREATER_EQUAL 15)
    add_compile_options(-fzero-init-padding-bits=unions)
endif()
if(NOT CMAKE_SYSTEM_PROCESSOR STREQUAL x86_64)
    add_compile_options(-ffp-contract=off) # Every node must round alike, and the x86-64 build fuses nothing.
endif()
# No object file names the clone's path, so all clones share one compiler cache.
add_compile_options(-fdebug-prefix-map=${CMAKE_SOURCE_DIR}=. -fmacro-prefix-map=${CMAKE_SOURCE_DIR}/=
    -fmacro-prefix-map=../../=)
include(broker/packaging/cache_folder.cmake)
find_program(CCACHE ccache)
if(CCACHE AND NOT DEFINED CMAKE_C_COMPILER_LAUNCHER)
    set(CMAKE_C_COMPILER_LAUNCHER env CCACHE_DIR=${FLUXMQ_CACHE}/ccache CCACHE_BASEDIR=${CMAKE_SOURCE_DIR}
        CCACHE_DEPEND=1 CCACHE_SLOPPINESS=pch_defines,time_macros ${CCACHE})
    set(CMAKE_CXX_COMPILER_LAUNCHER ${CMAKE_C_COMPILER_LAUNCHER})
endif()
if(FLUXMQ_SANITIZE)
    add_compile_options(-fsanitize=${FLUXMQ_SANITIZE} -fno-sanitize-recover=all)
    add_link_options(-fsanitize=${FLUXMQ_SANITIZE})
    # lld links the many tests much faster than the default linker. gold is fast too, but it warns
    # of each hidden symbol in clang's AddressSanitizer runtime.
    find_program(LLD ld.lld-14)
    if(LLD AND CMAKE_C_COMPILER_ID STREQUAL Clang)
        add_link_options(--ld-path=${LLD} LINKER:--threads=1) # Ninja already uses every core.
    endif()
endif()
if(FLUXMQ_HARDEN)
    add_compile_options(-U_FORTIFY_SOURCE -D_FORTIFY_SOURCE=2 -fstack-protector-strong
        -fstack-clash-protection -Wformat -Wformat-security -fPIE)
    if(CMAKE_SYSTEM_PROCESSOR STREQUAL x86_64)
        add_compile_options(-fcf-protection)
    elseif(CMAKE_SYSTEM_PROCESSOR STREQUAL aarch64)
        add_compile_options(-mbranch-protection=standard)
    endif()
    add_link_options($<$<STREQUAL:$<TARGET_PROPERTY:TYPE>,EXECUTABLE>:-pie>
        LINKER:-z,relro,-z,now,-z,noexecstack)
endif()
if(FLUXMQ_FUZZ)
    add_compile_options(-fsanitize=fuzzer-no-link)
endif()
if(FLUXMQ_MUTANTS)
    add_compile_definitions(FLUXMQ_MUTANTS)
endif()

find_package(Python3 REQUIRED COMPONENTS Interpreter)
find_program(PROTOC_C protoc-c REQUIRED)
include(broker/packaging/libraries.cmake)

# ---- generated: message structs and tables, protobuf-c ----

set(GENERATED ${CMAKE_BINARY_DIR}/generated)
file(MAKE_DIRECTORY ${GENERATED})
file(GLOB_RECURSE SCHEMAS CONFIGURE_DEPENDS protocol/schema/*.msg)
file(GLOB GENERATOR CONFIGURE_DEPENDS protocol/gen/*.py)
add_custom_command(
    OUTPUT ${GENERATED}/messages.h ${GENERATED}/messages.c
    COMMAND ${Python3_EXECUTABLE} ${CMAKE_SOURCE_DIR}/protocol/gen/msgc.py --out ${GENERATED} ${SCHEMAS}
    DEPENDS ${SCHEMAS} ${GENERATOR}
    COMMENT "messages.h, messages.c")

file(GLOB PROTOS CONFIGURE_DEPENDS proto/*.proto)
set(PROTO_SOURCES)
foreach(proto ${PROTOS})
    get_filename_component(name ${proto} NAME_WE)
    add_custom_command(
        OUTPUT ${GENERATED}/${name}.pb-c.c ${GENERATED}/${name}.pb-c.h
        COMMAND ${PROTOC_C} --c_out=${GENERATED} -I ${CMAKE_SOURCE_DIR}/proto ${proto}
        DEPENDS ${PROTOS}
        COMMENT "${name}.pb-c.c")
    list(APPEND PROTO_SOURCES ${GENERATED}/${name}.pb-c.c)
endforeach()

add_library(fluxmq_generated STATIC ${GENERATED}/messages.c ${PROTO_SOURCES})
target_include_directories(fluxmq_generated PUBLIC ${CMAKE_SOURCE_DIR})
target_include_directories(fluxmq_generated SYSTEM PUBLIC ${GENERATED})
target_link_libraries(fluxmq_generated PUBLIC dep_protobufc)

# ---- the house: a folder sees only folders to its left (tests/tidy.py checks the includes) ----

add_library(fluxmq_warnings INTERFACE)
target_compile_options(fluxmq_warnings INTERFACE
    -Wall -Wextra -Wconversion -Wshadow
    $<$<C_COMPILER_ID:Clang>:-Wthread-safety -Wno-gnu-folding-constant>)
# Another version of a compiler has other warnings, which must not stop a user's build.
if("${CMAKE_C_COMPILER_ID} ${CMAKE_C_COMPILER_VERSION}" MATCHES "^(GNU 12|GNU 16|Clang 14)[.]")
    target_compile_options(fluxmq_warnings INTERFACE -Werror)
endif()

function(library target sources)
    add_library(${target} STATIC ${sources})
    target_link_libraries(${target} PRIVATE fluxmq_warnings PUBLIC fluxmq_generated Threads::Threads ${ARGN})
endfunction()

function(room name)
    file(GLOB_RECURSE sources CONFIGURE_DEPENDS ${name}/*.c ${name}/*.cc)
    string(REPLACE "-" "_" target fluxmq_${name})
    library(${target} "${sources}" ${ARGN})
endfunction()

room(protocol dep_zstd dep_lz4 dep_snappy dep_zlib)
set(STRAIGHT_SCHEMAS protocol/schema/produce.msg protocol/schema/fetch.msg protocol/schema/metadata.msg)
add_custom_command(
    OUTPUT ${GENERATED}/straight.c
    COMMAND ${Python3_EXECUTABLE} -B -m protocol.gen.straight --out ${GENERATED}/straight.c ${STRAIGHT_SCHEMAS}
    WORKING_DIRECTORY ${CMAKE_SOURCE_DIR}
    DEPENDS ${STRAIGHT_SCHEMAS} ${GENERATOR}
    COMMENT "straight.c")
target_sources(fluxmq_protocol PRIVATE ${GENERATED}/straight.c)
room(storage fluxmq_protocol)
room(replication fluxmq_storage)
room(raft-meta fluxmq_protocol dep_raft dep_uv dep_crypto dep_re2)
# raft-meta reaches the disk through env alone; tests of it bring storage/disk_posix themselves.

# broker/ makes two libraries, so that the simulator builds only the first. fluxmq_node has what
# node.c can reach, and fluxmq_broker adds the folders that tests/layers.py does not let it reach.
file(GLOB_RECURSE node_sources CONFIGURE_DEPENDS RELATIVE ${CMAKE_SOURCE_DIR} broker/*.c broker/*.cc)
list(REMOVE_ITEM node_sources broker/main.c broker/packaging/old_glibc.c)
set(outer_sources ${node_sources})
set(outer_folders "^broker/(cli|commands|console|http|lab|moves|status)/")
list(FILTER node_sources EXCLUDE REGEX ${outer_folders})
list(FILTER outer_sources INCLUDE REGEX ${outer_folders})
library(fluxmq_node "${node_sources}" fluxmq_replication fluxmq_raft_meta m dep_uv dep_event dep_ssl
    dep_jansson dep_cjose dep_uring dep_pcre2 dep_expat)
library(fluxmq_broker "${outer_sources}" fluxmq_node)

# With a sanitizer, optimizing takes two thirds of the compile time, and the tests spend little of
# their time in these folders.
if(FLUXMQ_SANITIZE AND NOT FLUXMQ_FUZZ)
    target_compile_options(fluxmq_node PRIVATE -O0)
    target_compile_options(fluxmq_broker PRIVATE -O0)
    file(GLOB cold_sources CONFIGURE_DEPENDS raft-meta/groups/*.c storage/tools/*.c tests/sim/*.c
        tests/sim/checkers/*.c tests/sim/workloads/*.c tests/sim/queue/*.c tests/sim/streams/*.c
        tests/sim/tier/*.c tests/sim/undo/*.c)
    set_property(SOURCE ${cold_sources} APPEND PROPERTY COMPILE_OPTIONS -O0)
endif()

include(broker/schemas/jsoncons.cmake)
include(broker/schemas/protobuf.cmake)

file(GLOB CONSOLE_FILES CONFIGURE_DEPENDS broker/console/web/*.html broker/console/web/*.css
    broker/console/web/*.js broker/console/web/*.svg)
add_custom_command(
    OUTPUT ${GENERATED}/console_assets.c
    COMMAND ${Python3_EXECUTABLE} ${CMAKE_SOURCE_DIR}/broker/console/embed.py
        ${GENERATED}/console_assets.c ${CONSOLE_FILES}
    DEPENDS ${CONSOLE_FILES} broker/console/embed.py
    COMMENT "console_assets.c")
target_sources(fluxmq_broker PRIVATE ${GENERATED}/console_assets.c)

# Only in the preset `mutants`, the variable FLUXMQ_MUTANT switches a planted bug on.
add_executable(fluxmq broker/main.c $<$<BOOL:${FLUXMQ_MUTANTS}>:tests/support/c/planted.c>)
target_link_libraries(fluxmq PRIVATE fluxmq_warnings fluxmq_broker)
add_custom_target(commit_header
    COMMAND ${CMAKE_COMMAND} -DSOURCE=${CMAKE_SOURCE_DIR} -DOUT=${GENERATED}/commit.h
        -P ${CMAKE_SOURCE_DIR}/broker/packaging/commit.cmake
    BYPRODUCTS ${GENERATED}/commit.h)
get_property(bundled_files GLOBAL PROPERTY BUNDLED_FILES)
get_property(bundled_versions GLOBAL PROPERTY BUNDLED_VERSIONS)
file(GLOB package_states /var/lib/dpkg/status)
add_custom_command(
    OUTPUT ${GENERATED}/libraries.h ${GENERATED}/fluxmq.cdx.json
    COMMAND ${Python3_EXECUTABLE} -B -m broker.packaging.components build ${GENERATED} ${PROJECT_VERSION}
        ${bundled_versions}
    WORKING_DIRECTORY ${CMAKE_SOURCE_DIR}
    DEPENDS ${bundled_files} ${package_states} broker/packaging/components.py broker/packaging/libraries.py
    COMMENT "libraries.h"
    VERBATIM)
add_custom_target(libraries_header DEPENDS ${GENERATED}/libraries.h)
add_dependencies(commit_header libraries_header)
add_dependencies(fluxmq commit_header)
if(FLUXMQ_STATIC)
    include(broker/packaging/old_glibc.cmake)
endif()
if(FLUXMQ_STATIC AND CMAKE_BUILD_TYPE STREQUAL Release)
    include(broker/packaging/hot_functions.cmake)
    include(broker/packaging/quick_build.cmake)
endif()
include(broker/packaging/packaging.cmake)

# Load for tests/cluster and bench, which run the release build.
add_executable(raw_producer tests/cluster/producers/raw_producer.c)
target_link_libraries(raw_producer PRIVATE fluxmq_warnings fluxmq_protocol)
add_subdirectory(bench)

# ---- tests ----

option(FLUXMQ_TESTS "build unit, wire and fuzz-corpus tests" ON)
pkg_check_modules(found_cmocka QUIET cmocka)
# A release can be built without cmocka.
if(FLUXMQ_TESTS AND (found_cmocka_FOUND OR NOT CMAKE_BUILD_TYPE STREQUAL Release))
    enable_testing()
    get_directory_property(product_targets BUILDSYSTEM_TARGETS)
    add_custom_target(unit_tests)
    add_custom_target(checks DEPENDS unit_tests conformance fluxmq) # for `./dev check`
    find_program(GOLD ld.gold)
    if(CMAKE_BUILD_TYPE STREQUAL Release AND GOLD AND NOT CMAKE_CROSSCOMPILING)
        add_link_options(-fuse-ld=gold LINKER:--strip-debug) # GNU ld needs several times as long for each test.
    endif()
    debian_library(cmocka cmocka)
    file(GLOB SUPPORT CONFIGURE_DEPENDS tests/support/c/*.c)
    list(FILTER SUPPORT EXCLUDE REGEX "(faultio|planted)\\.c$")
    add_library(fluxmq_test_support STATIC ${SUPPORT})
    target_link_libraries(fluxmq_test_support PUBLIC fluxmq_broker dep_cmocka)

    file(GLOB UNIT CONFIGURE_DEPENDS tests/unit/*/*_test.c tests/integration/*_test.c)
    foreach(source ${UNIT})
        get_filename_component(name ${source} NAME_WE)
        add_executable(${name} ${source} $<$<BOOL:${FLUXMQ_MUTANTS}>:tests/support/c/planted.c>)
        target_link_libraries(${name} PRIVATE fluxmq_test_support)
        add_dependencies(unit_tests ${name})
        # Optimizing a test's own code takes longer than running it.
        if(FLUXMQ_SANITIZE OR CMAKE_BUILD_TYPE STREQUAL Release)
            target_compile_options(${name} PRIVATE -O0)
        endif()
        string(REGEX MATCH "tests/(unit|integration)/" kind ${source})
        set(test ${CMAKE_MATCH_1}.${name})
        if(name STREQUAL raft_quorum_test) # Each of its groups waits for about a minute.
            add_test(NAME ${test} COMMAND ${name} quick WORKING_DIRECTORY ${CMAKE_SOURCE_DIR})
            add_test(NAME ${test}.patient COMMAND ${name} patient WORKING_DIRECTORY ${CMAKE_SOURCE_DIR})
            list(APPEND test ${test}.patient)
        else()
            add_test(NAME ${test} COMMAND ${name} WORKING_DIRECTORY ${CMAKE_SOURCE_DIR})
        endif()
        set_tests_properties(${test} PROPERTIES TIMEOUT 120 ENVIRONMENT
            "TSAN_OPTIONS=suppressions=${CMAKE_SOURCE_DIR}/tests/support/tsan.supp")
        # The gate runs unit tests at a low priority, and limits their CPU time (tests/c_programs_test.py).
        if(kind STREQUAL tests/unit/)
            set_tests_properties(${test} PROPERTIES TIMEOUT 600)
        endif()
    endforeach()

    target_link_options(raft_guard_test PRIVATE -Wl,--wrap=raft_barrier)
    target_link_options(fetch_test PRIVATE -Wl,--wrap=tier_reader_read)
    set(fake_node ${CMAKE_SOURCE_DIR}/tests/support/c/model_node.h)
    set_property(DIRECTORY APPEND PROPERTY CMAKE_CONFIGURE_DEPENDS ${fake_node})
    file(READ ${fake_node} fake_text)
    string(REGEX MATCHALL "FAKE[(][a-z_]+[)]" fakes "${fake_text}")
    list(TRANSFORM fakes REPLACE "FAKE[(](.+)[)]" "-Wl,--wrap=\\1")
    target_link_options(tier_model_test PRIVATE ${fakes})

    foreach(driver schema_driver s3_driver)
        add_executable(${driver} tests/support/${driver}.c)
        target_link_libraries(${driver} PRIVATE fluxmq_warnings fluxmq_broker)
    endforeach()

    add_library(fuzz_replay OBJECT tests/fuzz/replay_main.c)
    target_link_libraries(fuzz_replay PRIVATE fluxmq_test_support)
    file(GLOB FUZZ CONFIGURE_DEPENDS tests/fuzz/*_fuzz.c)
    foreach(source ${FUZZ})
        get_filename_component(name ${source} NAME_WE)
        string(REGEX REPLACE "_fuzz$" "" corpus ${name})
        if(FLUXMQ_FUZZ)
            add_executable(${name} ${source})
            target_link_options(${name} PRIVATE -fsanitize=fuzzer)
        else()
            add_executable(${name} ${source} $<TARGET_OBJECTS:fuzz_replay>)
            add_test(NAME fuzz.${corpus} COMMAND ${name} ${CMAKE_SOURCE_DIR}/tests/fuzz/corpus/${corpus})
            set_tests_properties(fuzz.${corpus} PROPERTIES TIMEOUT 120)
            add_dependencies(checks ${name})
        endif()
        target_link_libraries(${name} PRIVATE fluxmq_test_support)
    endforeach()

    # The simulator: its core is a library of its own, with a check that needs nothing else.
    set(SIM_CORE)
    foreach(name fiber trace sim net env_sim volume disk_sim disk_speed raft_store raft_disk_sim machine
            durable_ends journal_model replay_model journal_watch small_disk name_server)
        list(APPEND SIM_CORE tests/sim/world/${name}.c)
    endforeach()
    add_library(fluxmq_sim_core STATIC ${SIM_CORE})
    target_link_libraries(fluxmq_sim_core PRIVATE fluxmq_warnings PUBLIC fluxmq_node)
    target_link_options(fluxmq_sim_core PUBLIC -Wl,--wrap=crc32c) # machine_force_crc32c()
    add_executable(sim_core_check tests/sim/world/core_check.c)
    target_link_libraries(sim_core_check PRIVATE fluxmq_warnings fluxmq_sim_core)
    add_test(NAME sim.core COMMAND sim_core_check)
    set_tests_properties(sim.core PROPERTIES TIMEOUT 120 ENVIRONMENT
        "ASAN_OPTIONS=detect_leaks=0:detect_stack_use_after_return=0")
    file(GLOB SIM CONFIGURE_DEPENDS tests/sim/*.c tests/sim/workloads/*.c tests/sim/checkers/*.c
        tests/sim/links/*.c tests/sim/recovery/*.c tests/sim/queue/*.c tests/sim/streams/*.c
        tests/sim/tier/*.c tests/sim/undo/*.c)
    list(FILTER SIM EXCLUDE REGEX "_check\\.c$")
    if(EXISTS ${CMAKE_SOURCE_DIR}/tests/sim/main.c)
        add_executable(fluxmq_sim ${SIM})
        target_link_libraries(fluxmq_sim PRIVATE fluxmq_warnings fluxmq_sim_core)
        target_link_options(fluxmq_sim PRIVATE # for the checkers and tiered.c
            -Wl,--wrap=fsm_set_directory_health,--wrap=fsm_partition_change
            -Wl,--wrap=fsm_apply,--wrap=stale_position_committer,--wrap=stale_position_place_commit
            -Wl,--wrap=fsm_create_topics,--wrap=fsm_create_partitions
            -Wl,--wrap=offsets_expire,--wrap=abandoned_find_passed
            -Wl,--wrap=fsm_tier_adopt,--wrap=fsm_alter_reassignments,--wrap=fsm_set_configs
            -Wl,--wrap=fsm_change_subject,--wrap=fsm_split_schema_settings,--wrap=image_slot_publish
            -Wl,--wrap=image_default_replication_factor
            -Wl,--wrap=healing_round_decide,--wrap=tier_sizes_block_bytes,--wrap=tier_sizes_page_entries)
        add_executable(sim_oracle_check tests/sim/checkers/oracle_check.c tests/sim/checkers/oracle.c
            tests/sim/checkers/oracle_topic.c)
        target_link_libraries(sim_oracle_check PRIVATE fluxmq_warnings fluxmq_sim_core dep_cmocka)
        add_test(NAME sim.oracle COMMAND sim_oracle_check)
        file(GLOB ORACLES CONFIGURE_DEPENDS tests/sim/checkers/oracle*.c)
        list(FILTER ORACLES EXCLUDE REGEX "_check\\.c$")
        add_executable(sim_oracle_txn_check tests/sim/checkers/oracle_txn_check.c ${ORACLES})
        target_link_libraries(sim_oracle_txn_check PRIVATE fluxmq_warnings fluxmq_sim_core dep_cmocka)
        target_link_options(sim_oracle_txn_check PRIVATE -Wl,--undefined=__wrap_crc32c)
        add_test(NAME sim.oracle_txn COMMAND sim_oracle_txn_check)
        set_tests_properties(sim.oracle sim.oracle_txn PROPERTIES TIMEOUT 120 ENVIRONMENT # they end runs in the middle
            "ASAN_OPTIONS=detect_leaks=0")
        add_test(NAME sim.regressions COMMAND fluxmq_sim --regressions
            ${CMAKE_SOURCE_DIR}/tests/sim/regressions)
        set_tests_properties(sim.regressions PROPERTIES TIMEOUT 600 ENVIRONMENT
            "ASAN_OPTIONS=detect_leaks=0:detect_stack_use_after_return=0")
    endif()

    # The quorum alone: thousands of seeds a minute.
    add_executable(fluxmq_raft_sim tests/sim/raft_only/raft_sim.c)
    target_link_libraries(fluxmq_raft_sim PRIVATE fluxmq_warnings fluxmq_raft_meta)
    add_test(NAME sim.raft COMMAND fluxmq_raft_sim 1 500)
    # Seeds that once failed. Their runs change with the simulation, so unit tests guard the rarest rules.
    foreach(seed 19812 49645 134941 147015 147194 156152 150886 7640 17989467037144 270103989993)
        add_test(NAME sim.raft.${seed} COMMAND fluxmq_raft_sim ${seed} 1)
    endforeach()
    set_tests_properties(sim.raft PROPERTIES TIMEOUT 300)
    if(FLUXMQ_MIMALLOC)
        find_library(MIMALLOC mimalloc REQUIRED)
        foreach(simulator fluxmq_sim fluxmq_raft_sim) # which call nothing of it by name
            target_link_libraries(${simulator} PRIVATE -Wl,--no-as-needed ${MIMALLOC} -Wl,--as-needed)
        endforeach()
    endif()

    if(EXISTS ${CMAKE_SOURCE_DIR}/tests/wire/CMakeLists.txt)
        add_subdirectory(tests/wire)
    endif()
    add_test(NAME tidy COMMAND ${Python3_EXECUTABLE} ${CMAKE_SOURCE_DIR}/tests/tidy.py ${CMAKE_BINARY_DIR})
    # The longest tests start first, so that no core is idle at the end.
    set_tests_properties(sim.regressions sim.raft tidy PROPERTIES COST 100)
    if(CMAKE_BUILD_TYPE STREQUAL Release) # It builds a test only on request.
        get_directory_property(test_targets BUILDSYSTEM_TARGETS)
        list(REMOVE_ITEM test_targets ${product_targets})
        set_target_properties(${test_targets} conformance PROPERTIES EXCLUDE_FROM_ALL ON)
    endif()
endif()
