# libprotobuf, for Protobuf schemas.
debian_library(protobuf protobuf)
# The library's static initializers would add 1.3 MB to the resident memory of every node. In a copy of the
# archive they move to sections of their own, and protobuf_parse.cc runs them before the first schema.
if(FLUXMQ_STATIC AND static_protobuf_protobuf)
    set(deferred ${CMAKE_BINARY_DIR}/libprotobuf_deferred.a)
    execute_process(COMMAND ${CMAKE_OBJCOPY} --rename-section .init_array.00101=protobuf_init_1
        --rename-section .init_array.00102=protobuf_init_2 --rename-section .init_array=protobuf_init_3
        ${static_protobuf_protobuf} ${deferred} COMMAND_ERROR_IS_FATAL ANY)
    set_property(DIRECTORY APPEND PROPERTY CMAKE_CONFIGURE_DEPENDS ${static_protobuf_protobuf})
    set_property(TARGET dep_protobuf PROPERTY INTERFACE_LINK_LIBRARIES ${deferred} dep_zlib)
endif()
target_link_libraries(fluxmq_node PUBLIC dep_protobuf)

# Compiling the C++ files as one saves a third of the time, because the headers are read once.
file(GLOB protobuf_sources CONFIGURE_DEPENDS broker/schemas/protobuf_*.cc)
set_source_files_properties(${protobuf_sources} PROPERTIES UNITY_GROUP protobuf)
set_target_properties(fluxmq_node PROPERTIES UNITY_BUILD ON UNITY_BUILD_MODE GROUP)
# With -O3 and full debug information, the folder's C++ files would compile much more slowly.
target_compile_options(fluxmq_node PRIVATE $<$<COMPILE_LANGUAGE:CXX>:-g1>
    $<$<AND:$<COMPILE_LANGUAGE:CXX>,$<CONFIG:Release>>:-O2>)
