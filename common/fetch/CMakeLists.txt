segue_library(segue_fetch LIBRARIES segue_common CURL::libcurl)
