# libprotobuf, for Protobuf schemas.
debian_library(protobuf protobuf)
target_link_libraries(fluxmq_broker PUBLIC dep_protobuf)
