# The recorded sample runs in every ctest; conformance_test.py compares in full, with Java.
add_executable(conformance conformance.c)
target_link_libraries(conformance PRIVATE fluxmq_test_support dep_zlib)
add_test(NAME wire.sample
    COMMAND conformance check ${CMAKE_CURRENT_SOURCE_DIR}/sample.txt.gz)
set_tests_properties(wire.sample PROPERTIES TIMEOUT 120)
