# libprotobuf, for Protobuf schemas.
debian_library(protobuf protobuf)
target_link_libraries(fluxmq_broker PUBLIC dep_protobuf)

# Compiling the C++ files as one saves a third of the time, because the headers are read once.
file(GLOB protobuf_sources CONFIGURE_DEPENDS broker/schemas/protobuf_*.cc)
set_source_files_properties(${protobuf_sources} PROPERTIES UNITY_GROUP protobuf)
set_target_properties(fluxmq_broker PROPERTIES UNITY_BUILD ON UNITY_BUILD_MODE GROUP)
