# The programs of the benchmarks. They are built beside the fluxmq binary.
set(CMAKE_RUNTIME_OUTPUT_DIRECTORY ${CMAKE_BINARY_DIR})

add_library(bench_client STATIC load/committer.c load/measure.c load/raw_client.c load/transport.c)
target_link_libraries(bench_client PUBLIC fluxmq_warnings fluxmq_protocol dep_ssl dep_crypto)

foreach(load commit_load fetch_load group_load keyed_load produce_load txn_load)
    add_executable(${load} load/${load}.c)
    target_link_libraries(${load} PRIVATE bench_client)
endforeach()

add_executable(plan_load load/plan_load.c)
target_link_libraries(plan_load PRIVATE bench_client fluxmq_broker)

file(GLOB FLOOR CONFIGURE_DEPENDS floor/*.c)
add_executable(floor ${FLOOR})
target_link_libraries(floor PRIVATE bench_client fluxmq_storage dep_ssl)

add_library(count_copies MODULE EXCLUDE_FROM_ALL runner/count_copies.c)
target_link_libraries(count_copies PRIVATE fluxmq_warnings)
set_target_properties(count_copies PROPERTIES LIBRARY_OUTPUT_DIRECTORY ${CMAKE_BINARY_DIR})

# These are built only on request, so that a plain build does not need librdkafka.
foreach(load ordinary_load rdkafka_load)
    add_executable(${load} EXCLUDE_FROM_ALL load/${load}.c)
    target_link_libraries(${load} PRIVATE bench_client rdkafka)
endforeach()

if(CMAKE_SYSTEM_PROCESSOR STREQUAL x86_64)
    file(GLOB VECTOR_BENCH CONFIGURE_DEPENDS micro/vector/*.c)
    add_executable(vector_bench EXCLUDE_FROM_ALL ${VECTOR_BENCH})
    target_link_libraries(vector_bench PRIVATE fluxmq_warnings fluxmq_broker)
endif()
