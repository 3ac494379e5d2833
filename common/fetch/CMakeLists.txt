segue_library(segue_fetch LIBRARIES segue_base CURL::libcurl OpenSSL::Crypto)
