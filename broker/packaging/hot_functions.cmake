# Links the functions of Produce and Fetch next to each other. A worker that wakes finds little of its code in the
# processor's caches, and each page of it costs a miss in the TLB. An outdated name in the list costs only speed.
set(hot_list ${CMAKE_CURRENT_LIST_DIR}/hot_functions.txt)
set(hot_script ${CMAKE_BINARY_DIR}/hot_functions.ld)
set_property(DIRECTORY APPEND PROPERTY CMAKE_CONFIGURE_DEPENDS ${hot_list})
file(STRINGS ${hot_list} hot_lines REGEX "^[^#]")
set(hot_sections)
foreach(line ${hot_lines})
    separate_arguments(functions UNIX_COMMAND ${line})
    list(POP_FRONT functions source)
    string(REGEX REPLACE "^generated/" "${GENERATED}/" source ${source})
    set_property(SOURCE ${source} APPEND PROPERTY COMPILE_OPTIONS -ffunction-sections -fno-plt)
    get_filename_component(name ${source} NAME)
    string(REGEX REPLACE ".*[.]h$" "*" name ${name}) # A header's code may be in any object.
    foreach(function ${functions})
        string(APPEND hot_sections "*.a:${name}.o(.text.${function} .text.${function}.*)\n")
    endforeach()
endforeach()
# The other functions follow in the same section, because valgrind finds source lines only in .text.
string(APPEND hot_sections "*(.text .text.*)\n")
file(CONFIGURE OUTPUT ${hot_script} CONTENT "SECTIONS { .text : {\n${hot_sections}} } INSERT BEFORE .fini;\n")
target_link_options(fluxmq PRIVATE LINKER:-T,${hot_script})
set_property(TARGET fluxmq APPEND PROPERTY LINK_DEPENDS ${hot_script})
